package admin

import (
	"context"
	"runtime"
	"time"

	"github.com/witnessd/witnessd/witnessd/internal/apierr"
	"github.com/witnessd/witnessd/witnessd/internal/limits"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// listSlots is a semaphore for responses that list all pairs. With thousands of pairs, one costs as much as
// hundreds of heartbeats. Leases depend on heartbeats, so listings may use only half of the CPUs.
type listSlots chan struct{}

func newListSlots() listSlots { return make(listSlots, max(1, runtime.GOMAXPROCS(0)/2)) }

// acquireListSlot waits for a free slot, which is held until done is called. On timeout it returns BUSY with a retry
// delay. A request for a single pair needs no slot.
func (s *Service) acquireListSlot(ctx context.Context, name string) (done func(), err error) {
	if name != "" {
		return func() {}, nil
	}
	late := time.NewTimer(limits.LeaderWaitTimeout)
	defer late.Stop()
	select {
	case s.listSlots <- struct{}{}:
		return func() { <-s.listSlots }, nil
	case <-late.C:
		return nil, s.Refuse(&pair.Refusal{Reason: apierr.ReasonBusy, Detail: "too many requests are listing all pairs",
			Do: "retry in a few seconds, or request a single pair"}, "")
	case <-ctx.Done():
		return nil, s.ToStatus(ctx.Err(), "")
	}
}
