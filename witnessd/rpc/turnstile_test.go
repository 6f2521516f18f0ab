package rpc

import (
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestTurnstile: all pass, a long wait makes the node late for a moment, and nobody waits at one that has stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		begun, stopping := time.Now().Add(-time.Hour), make(chan struct{})
		s := &turnstile{line: make(chan struct{}), stopping: stopping, uptime: func() time.Duration { return time.Since(begun) }}
		var hosts, turner sync.WaitGroup
		for range 10*passAtOnce + 1 {
			hosts.Go(s.pass)
		}
		time.Sleep(lateAnswers)
		turner.Go(s.turn)
		if hosts.Wait(); !s.behind() {
			t.Errorf("not behind after a wait of %v", lateAnswers)
		}
		time.Sleep(lateFor)
		if s.pass(); s.behind() {
			t.Error("behind although nobody waits")
		}
		close(stopping)
		turner.Wait()
		s.pass()
	})
}
