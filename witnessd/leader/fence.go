package leader

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fenceDenialReason returns why a caller with these labels may not run the fencing command, or "" if it may. The
// command cuts the host off from the clients of all its pairs, and from its cluster.
func (t *Term) fenceDenialReason(host pair.HostID, limits []string) string {
	h := t.ensureHost(host)
	access := admission.NewAccess(limits, t.Ledger.HasLabels)
	foreign := ""
	switch {
	case slices.ContainsFunc(h.pairs, func(ps *pairState) bool { return !access.Covers(ps.record.ID) }):
		foreign = "pair"
	case h.cluster != nil && !access.Covers(h.cluster.record.ID):
		foreign = "cluster"
	default:
		return ""
	}
	return fmt.Sprintf("the fencing command is not run, because it would also cut %s off for a %s without %s; it "+
		"requires an admin with access to everything on that host", host, foreign, strings.Join(limits, " and "))
}

// startFence runs the fencing command in a goroutine and reports its result to the loop.
func (t *Term) startFence(ps *pairState, f pair.RunFence) {
	id := ps.record.ID
	procedure := ps.record.Procedure
	done := pair.FenceDone{Procedure: f.Procedure}
	switch {
	case t.Fence == nil || procedure == nil:
		done.Detail = "no fencing command is configured"
	default:
		done.Detail = t.fenceDenialReason(f.Host, procedure.Limits)
	}
	if done.Detail != "" {
		t.work.Go(func() { t.reportFenceDone(id, done) })
		return
	}
	t.Logger.Warn("fencing command started", "pair", ps.record.Name, "host", string(f.Host), "procedure", f.Procedure)
	t.work.Go(func() {
		err := t.Fence(t.ctx, f.Host, *procedure)
		done.OK = err == nil
		if !done.OK {
			done.Detail = err.Error()
		}
		t.reportFenceDone(id, done)
	})
}

func (t *Term) reportFenceDone(id pair.ID, done pair.FenceDone) {
	t.postToLoop(t.ctx, func() {
		if ps := t.pairs[id]; ps != nil {
			t.Logger.Warn("fencing command finished", "pair", ps.record.Name, "done", done.OK, "detail", done.Detail)
			t.stepPair(ps, done)
		}
	})
}
