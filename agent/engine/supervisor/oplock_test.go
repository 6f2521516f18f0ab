package supervisor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestFence: a fence cancels the running call and rejects new ones until it is done.
func TestFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := NewOpLock()
		long := make(chan error, 1)
		go func() {
			long <- turn.Call(t.Context(), "wait", func(ctx context.Context) error {
				<-ctx.Done()
				return context.Cause(ctx)
			})
		}()
		synctest.Wait()
		done := turn.Fence()
		if err := <-long; !errors.Is(err, engine.ErrFenced) {
			t.Errorf("the call that ran: %v", err)
		}
		work := func(context.Context) error { return nil }
		began := time.Now()
		if err := turn.Call(t.Context(), "work", work); !errors.Is(err, engine.ErrFenced) || !turn.Fencing() {
			t.Errorf("during the fence: %v", err)
		}
		if time.Since(began) == 0 {
			t.Error("the refusal took no time, so a caller that retries would spin")
		}
		done()
		if err := turn.Call(t.Context(), "work", work); err != nil {
			t.Errorf("after the fence: %v", err)
		}
		// A concurrent fence undoes work that succeeded.
		err := turn.Call(t.Context(), "work", func(context.Context) error { turn.Fence()(); return nil })
		if !errors.Is(err, engine.ErrFenced) {
			t.Errorf("a fence within the call: %v", err)
		}
		turn.Close()
		if err := turn.Call(t.Context(), "work", work); err == nil {
			t.Error("a closed Turn accepted a call")
		}
	})
}

func TestAbort(t *testing.T) {
	turn, cause := NewOpLock(), errors.New("closed")
	running := turn.Call(t.Context(), "work", func(ctx context.Context) error {
		turn.Abort(cause)
		return context.Cause(ctx)
	})
	later := turn.Call(t.Context(), "work", func(context.Context) error { return nil })
	if !errors.Is(running, cause) || !errors.Is(later, cause) {
		t.Errorf("the running call returned %v and a later one %v, want %v", running, later, cause)
	}
}
