package rpc

import (
	"context"
	"runtime"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// overviews are answers that hold all pairs. With thousands of them one costs as much as hundreds of heartbeats, so
// only half of the processors make them, one after the other: leases hang on heartbeats, and screens can wait.
type overviews chan struct{}

func newOverviews() overviews { return make(overviews, max(1, runtime.GOMAXPROCS(0)/2)) }

// overview waits for a turn, which lasts until done is called. Who has waited too long is told when to come back. Who
// asks for one pair by its name needs no turn.
func (s *Server) overview(ctx context.Context, name string) (done func(), err error) {
	if name != "" {
		return func() {}, nil
	}
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case s.overviews <- struct{}{}:
		return func() { <-s.overviews }, nil
	case <-late.C:
		return nil, s.refused(&pair.Refusal{Reason: reasonBusy, Detail: "others are being told of all pairs",
			Do: "try again in some seconds, or ask for one pair"}, "")
	case <-ctx.Done():
		return nil, s.failure(ctx.Err(), "")
	}
}
