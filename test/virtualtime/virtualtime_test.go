package virtualtime

import (
	"sync"
	"testing"
	"time"
)

// With synctest.Test and the race detector of Go 1.26 the process dies here on two CPUs.
func TestTimersAskedAtTheSameInstant(t *testing.T) {
	for range 20 {
		Test(t, func(t *testing.T) {
			var asked sync.WaitGroup
			for range 4 {
				asked.Go(func() {
					timers := make([]*time.Timer, 500)
					for i := range timers {
						timers[i] = time.NewTimer(time.Millisecond)
					}
					time.Sleep(time.Millisecond)
					for i, timer := range timers {
						select {
						case <-timer.C:
						default:
							t.Errorf("timer %d has not fired at its instant", i)
						}
					}
				})
			}
			asked.Wait()
		})
	}
}
