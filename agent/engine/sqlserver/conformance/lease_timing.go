package conformance

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

const (
	// The default profile's heartbeat, and its lease without the safety margin.
	renewalInterval = 500 * time.Millisecond
	usableLease     = agentLease - 300*time.Millisecond
	// steadySeconds is how long each primary must accept every write.
	steadySeconds = 20
)

// groupLeaseTiming uses the write lease of an armed default pair. The other checks use a long one, which hides slow
// renewals. Before the failover, the lapse alone must stop the old primary, as after its agent's death.
func (r *run) groupLeaseTiming() []step {
	// A fake's faster clock does not speed up this process, so it gets more of its seconds.
	left := min(time.Duration(float64(usableLease)/r.Second.Seconds()), writeLease+time.Second)
	stop := func() {}
	stopRenewing := func(context.Context) error {
		stop()
		return nil
	}
	renewOn := func(s *server) step {
		return func(ctx context.Context) error {
			fence, ok := r.hosts[s].engine.(engine.TimedFence)
			if !ok {
				return fmt.Errorf("the engine of %s has no write lease", s.name)
			}
			stop = runEvery(context.WithoutCancel(ctx), renewalInterval, func(ctx context.Context) {
				fence.Extend(ctx, left) //nolint:errcheck // a lease that lapses fails the check's writes
			})
			r.afterCheck = append(r.afterCheck, func() error { return stopRenewing(ctx) })
			return nil
		}
	}
	promote := r.callEngine("promote", r.b, func(ctx context.Context, e engine.Engine) error {
		return e.Promote(ctx, r.peerOf(r.b))
	})
	return []step{
		r.armPair(nil), r.acceptsWrites(r.a), r.stopRenewing, renewOn(r.a),
		sleepStep(r.seconds(leaseSeconds)), // the long lease cannot be shortened
		r.acceptsEveryWrite(r.a), stopRenewing, sleepStep(agentLease),
		r.refusesWrites(r.a, "after the pair's lease"), r.fence(r.a), renewOn(r.b),
		r.timed("writes resume after %v", r.all(promote, r.releaseCommits(r.b), r.acceptsWrites(r.b))),
		r.follow(r.a), r.holdCommits(r.b), r.acceptsWrites(r.b), r.acceptsEveryWrite(r.b), r.hasEveryRow(r.b),
	}
}

// acceptsEveryWrite writes for steadySeconds, and fails at the first error.
func (r *run) acceptsEveryWrite(s *server) step {
	return func(ctx context.Context) error {
		r.printProgress("writing to %s under the short write lease", s.name)
		for elapsed := startStopwatch(); elapsed() < r.seconds(steadySeconds); {
			if err := r.do(ctx, sleepStep(loadInterval), r.writeRows(s)); err != nil {
				return fmt.Errorf("%s refused a write under the default profile's write lease; such servers need the "+
					"profile patient: %w", s.name, err)
			}
		}
		return nil
	}
}
