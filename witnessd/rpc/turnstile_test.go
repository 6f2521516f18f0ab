package rpc

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestTurnstile: some hosts pass at once, the others wait asleep until it turns, and nobody waits at one that has
// stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		s := &turnstile{line: make(chan struct{}), stopping: stopping}
		const hosts = 3*passAtOnce + 1
		var passed atomic.Int64
		var work sync.WaitGroup
		for range hosts {
			work.Go(func() { s.pass(); passed.Add(1) })
		}
		if synctest.Wait(); passed.Load() != passAtOnce {
			t.Errorf("%d passed before it turned", passed.Load())
		}
		work.Go(s.turn)
		if synctest.Wait(); passed.Load() != hosts {
			t.Errorf("%d of %d passed", passed.Load(), hosts)
		}
		close(stopping)
		work.Wait()
		s.pass()
	})
}
