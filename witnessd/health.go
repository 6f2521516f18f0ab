package witnessd

import (
	"context"
	"fmt"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	"github.com/witnessd/witnessd/raftstore"
)

// health is what a node knows about its own work.
type health struct {
	onProgress func()
	stall      atomic.Pointer[error] // nil while the node makes progress
	inTerm     atomic.Bool           // runLeader has not returned

	// The last result of Store.LastCommitted, which may read the disk, and the commit index that it belongs to.
	// Owned by sampleProgress.
	committed, lastEntry uint64
}

// healthProblems reports a stalled node and a failing log.
func (n *Node) healthProblems() (all []protocol.NodeProblem) {
	if stall := n.health.stall.Load(); stall != nil {
		all = append(all, protocol.ProblemKind{Code: "stalled", Critical: true, Unreliable: true}.With(
			"makes no progress: "+(*stall).Error(), "wait for it to exit and restart, then report its log as a bug"))
	}
	if trouble := logqueue.Of(n.log).Trouble(); trouble != "" {
		all = append(all, protocol.ProblemKind{Code: "log_blocked"}.With("has a log that "+trouble, logqueue.Remedy))
	}
	return all
}

// watchProgress runs until ctx ends. A node that makes no progress fails its health checks and gives up the
// leadership. If it cannot, or stays stalled, it exits: its agents would get no answers from it.
func (n *Node) watchProgress(ctx context.Context) {
	var reactions sync.WaitGroup
	defer reactions.Wait()
	progressMonitor{
		Sample: n.sampleProgress, OnProgress: n.health.onProgress,
		OnChange: func(stall error) {
			n.rpc.SetStalled(stall != nil)
			if stall == nil {
				n.health.stall.Store(nil)
				reactions.Go(func() { n.log.InfoContext(ctx, "node makes progress again") })
				return
			}
			n.health.stall.Store(&stall)
			// Separately, because the logger of a program that embeds the node may be what blocks.
			reactions.Go(func() { n.logStall(ctx, stall) })
			reactions.Go(func() {
				if err := n.stepDown(ctx, "", stall); err != nil && n.health.stall.Load() != nil {
					n.onFault(err)
				}
			})
		},
		OnFault: func(stall error) {
			n.onFault(fmt.Errorf("it has made no progress for %v: %w", FaultTimeout, stall))
		},
	}.Run(ctx)
}

// logStall includes the stacks, which are the only evidence of the cause. They contain no values.
func (n *Node) logStall(ctx context.Context, stall error) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	n.log.ErrorContext(ctx, "node makes no progress", "error", stall, "goroutines", stacks.String())
}

func (n *Node) sampleProgress() progressSample {
	h := &n.health
	st := n.store.Status()
	if st.Committed != h.committed {
		if index, err := n.store.LastCommitted(); err == nil { // an unreadable log stops the node anyway
			h.committed = st.Committed
			h.lastEntry = index
		}
	}
	s := progressSample{
		Steps: n.runner.Steps(), Applied: st.Applied, MustApply: st.Applied < h.lastEntry,
		Term: st.Term, Last: st.Last, RaftBusy: n.store.Busy(),
	}
	// A new leader starts its term once a quorum has stored its log and it has applied all of that. A former leader
	// must end its term, or it could never begin another.
	termIsDue := st.Role == raftstore.Leader && st.Committed == st.Last && !s.MustApply
	s.MustDecide = termIsDue || h.inTerm.Load()
	return s
}
