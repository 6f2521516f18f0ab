package witnessd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file notices that a node has stopped working although its process runs. Raft does not: a leader sends
// heartbeats, and so keeps its leadership, whatever becomes of its loop, its ledger and Raft's main goroutine.
//
// It judges by outcome. A node makes progress if its leader loop turns while it should, its ledger applies the
// entries that are committed, and Raft is idle or gets work done. So a node is not stalled while it is busy, replays a
// long log, or waits for a quorum or a slow disk. Time in which the whole process was paused or starved of CPU does not
// count.

const (
	// StallTimeout is how long a node may make no progress. An idle leader's loop turns once a second.
	StallTimeout = 5 * time.Second
	// FaultTimeout is how long a node may make no progress before only a restart is left.
	FaultTimeout = 2 * StallTimeout

	checkInterval = 250 * time.Millisecond
)

// The parts that can stall.
var (
	errLeaderStalled = errors.New("its leader loop makes no decisions")
	ErrLedger        = errors.New("its ledger does not apply committed entries")
	ErrRaft          = errors.New("its Raft library handles no requests")
	ErrSample        = errors.New("its Raft state cannot be read")
)

// progressSample is a node's work so far, and what it owes.
type progressSample struct {
	Steps      uint64 // of the leader's loop
	MustDecide bool   // the loop should be running
	Applied    uint64 // index of the last entry in the ledger
	MustApply  bool   // a later entry is committed
	Term, Last uint64 // Raft's term, and the index of its last entry
	RaftBusy   bool   // Raft's main goroutine is not waiting for work
}

// stalledSince returns the part that owes work and has done none since an earlier sample, or nil.
func (s progressSample) stalledSince(earlier progressSample) error {
	switch {
	case s.MustApply && s.Applied == earlier.Applied:
		return ErrLedger
	case s.MustDecide && s.Steps == earlier.Steps:
		return errLeaderStalled
	case s.RaftBusy && s.Term == earlier.Term && s.Last == earlier.Last && s.Applied == earlier.Applied:
		return ErrRaft
	}
	return nil
}

// progressMonitor watches one node.
type progressMonitor struct {
	// Sample may block, which counts as a stall.
	Sample func() progressSample
	// OnProgress is called whenever the node is seen to work, at most four times a second.
	OnProgress func()
	// OnChange is called with the cause after StallTimeout, and with nil if the node recovers. It must not block.
	OnChange func(stall error)
	// OnFault is called after FaultTimeout, and ends the monitor.
	OnFault func(stall error)

	now func() time.Time // nil: clock.Now
}

// Run watches until ctx ends.
func (m progressMonitor) Run(ctx context.Context) {
	if m.now == nil {
		m.now = clock.Now
	}
	var sampling sync.WaitGroup
	defer sampling.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var latest atomic.Pointer[progressSample]
	sampling.Go(func() {
		for ctx.Err() == nil {
			latest.Store(new(m.Sample()))
			_ = clock.Sleep(ctx, checkInterval)
		}
	})
	m.judge(ctx, latest.Load)
}

// judge shares no lock with the node, so that it runs whatever else is blocked.
func (m progressMonitor) judge(ctx context.Context, latest func() *progressSample) {
	working := new(progressSample) // the last sample that showed progress
	var judged *progressSample
	var stalledFor time.Duration
	for {
		began := m.now()
		if clock.Sleep(ctx, checkInterval) != nil {
			return
		}
		late := m.now().Sub(began) > 2*checkInterval
		sample := latest()
		var stall error
		if sample != nil {
			stall = sample.stalledSince(*working)
		}
		if stall == nil && sample == judged {
			stall = ErrSample
		}
		judged = sample
		switch {
		case stall == nil:
			if stalledFor >= StallTimeout {
				m.OnChange(nil)
			}
			working = sample
			stalledFor = 0
			m.OnProgress()
			continue
		case late: // the other goroutines had no chance to run either
			continue
		}
		stalledFor += checkInterval
		if stalledFor == StallTimeout {
			m.OnChange(stall)
		}
		if stalledFor == FaultTimeout {
			m.OnFault(stall)
			return
		}
	}
}
