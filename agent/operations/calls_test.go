package operations

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/witnessd/witnessd/agent/lease"
)

// unlimited is an observer whose checks have no limits.
type unlimited struct{ Observer }

func (unlimited) WithTimeouts(ctx context.Context) context.Context { return ctx }

// An engine call that ignores cancellation must not block the loop, which serves other pairs too.
func TestBeginNeverWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{o: Options{Observer: unlimited{}, Log: slog.New(slog.DiscardHandler)}, next: make(chan operation, 1)}
		r.saved = &divergenceReporter{}
		defer r.Close()
		for id := range uint64(50) {
			r.Begin(t.Context(), &lease.State{}, lease.Do{Op: lease.OpFollow, ID: id}, nil)
		}
		if op := <-r.next; op.id != 49 || op.ctx.Err() != nil {
			t.Errorf("operation %d (%v) is next, want the newest", op.id, op.ctx.Err())
		}
	})
}
