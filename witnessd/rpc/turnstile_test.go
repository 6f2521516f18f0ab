package rpc

import (
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestTurnstile: all pass, a line that lasts makes the node late, and nobody waits at one that has stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		begun, stopping := time.Now().Add(-time.Hour), make(chan struct{})
		s := &turnstile{line: make(chan struct{}), stopping: stopping, uptime: func() time.Duration { return time.Since(begun) }}
		var hosts, turner sync.WaitGroup
		for range 10*passAtOnce + 1 {
			hosts.Go(s.pass)
		}
		s.since.Store(int64(s.uptime()))
		if time.Sleep(lateAnswers); !s.behind() {
			t.Errorf("not behind after a line of %v", lateAnswers)
		}
		turner.Go(s.turn)
		hosts.Wait()
		if time.Sleep(lateAnswers); s.behind() {
			t.Error("behind although nobody waits")
		}
		close(stopping)
		turner.Wait()
		s.pass()
	})
}
