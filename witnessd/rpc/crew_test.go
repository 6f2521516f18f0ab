package rpc

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestCrew: no job waits for those that block, few goroutines are left when they are over, and these do the next jobs.
func TestCrew(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		defer close(stopping) // the test fails if a goroutine outlasts it
		c := newCrew(stopping)
		block := func(jobs int) (more int) {
			t.Helper()
			before, over := runtime.NumGoroutine(), make(chan struct{})
			var begun atomic.Int32
			for range jobs {
				c.do(func() {
					begun.Add(1)
					<-over
				})
			}
			synctest.Wait()
			if int(begun.Load()) != jobs {
				t.Errorf("%d of %d jobs have begun", begun.Load(), jobs)
			}
			more = runtime.NumGoroutine() - before
			close(over)
			synctest.Wait()
			return more
		}
		block(3 * mostIdle)
		if idle := c.idle.Load(); idle != mostIdle {
			t.Errorf("%d goroutines are left, want %d", idle, mostIdle)
		}
		if more := block(mostIdle); more > mostIdle/2 { // those of other tests are counted too
			t.Errorf("%d goroutines began although there were enough", more)
		}
	})
}
