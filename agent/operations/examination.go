package operations

import (
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// examiner tells the witness that a rejoin has found no lost commit. Nothing is stored: if the agent restarts first,
// the failover simply stays unconfirmed.
type examiner struct {
	// Only the goroutine of operations uses these. They cover all attempts to rejoin in one epoch.
	found lineage.Examination
	clean bool // each began with the host's own data, and none has found a commit that may be lost

	mu     sync.Mutex
	result lineage.Examination
}

// hasOwnData reports whether a rejoin would compare data from before the current primary with that primary's. An empty
// or newly cloned directory shows nothing about a failover, and only a Replicator reports what it discards.
func (r *Runner) hasOwnData(s *lease.State) bool {
	_, compares := r.o.Engine.(engine.Replicator)
	report := s.Report(0) // the fields below do not depend on the time
	mark := report.Marks.Acknowledged
	e := &report.Engine
	fromCurrentPrimary := e.Following || (mark.Epoch == uint64(report.Epoch) && mark.SameBranch(e.History.End()))
	return compares && e.SystemID != "" && !fromCurrentPrimary
}

// observeRejoin runs one attempt to rejoin, and notes what it reports.
func (x *examiner) observeRejoin(op operation, follow func(engine.Peer) error) error {
	if x.readResult().Epoch == uint64(op.epoch) {
		return follow(op.peer) // the data that could show a loss has been examined, and is gone
	}
	if x.found.Epoch != uint64(op.epoch) {
		x.found = lineage.Examination{Epoch: uint64(op.epoch), Followed: uint64(op.followed)}
		x.clean = true
	}
	peer := op.peer
	inDoubt := false
	peer.OnSaving = func(d engine.Divergence) {
		unproved := d.Commits == 0 && d.SavedIn != "" && !d.Unacknowledged
		x.clean = x.clean && !unproved
		inDoubt = d.Commits != 0 && !d.Unacknowledged // until the draft is replaced
		op.peer.OnSaving(d)
	}
	peer.OnDiverged = func(d engine.Divergence) {
		inDoubt = false
		x.clean = x.clean && d.Unacknowledged
		x.found.Waiting += uint64(max(0, d.Commits))
		op.peer.OnDiverged(d)
	}
	err := follow(peer)
	x.clean = x.clean && op.ownData && !op.peer.Joined && !inDoubt
	if x.clean && err == nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.result = x.found
	}
	return err
}

func (x *examiner) readResult() lineage.Examination {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.result
}
