package arbiter

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// spared returns why a caller with these labels may not run the fencing command, or "" if it may. The command
// cuts the primary's host off from the clients of all its pairs.
func (t *Term) spared(ps *pairState, limits []string) string {
	host := ps.record.Primary
	for _, other := range t.host(host).pairs {
		if !t.Ledger.Carries(other.record.ID, limits) {
			return fmt.Sprintf("the fencing command is not run, because it would also cut %s off for a pair without %s; it "+
				"requires an admin with access to all pairs of that host", host, strings.Join(limits, " and "))
		}
	}
	return ""
}

// fence runs the fencing command in a goroutine and reports its result to the loop.
func (t *Term) fence(ps *pairState, f pair.RunFence) {
	id, procedure := ps.record.ID, ps.record.Procedure
	done := pair.FenceDone{Procedure: f.Procedure}
	switch {
	case t.Fence == nil || procedure == nil:
		done.Detail = "no fencing command is configured"
	default:
		done.Detail = t.spared(ps, procedure.Limits)
	}
	if done.Detail != "" {
		t.work.Go(func() { t.fenced(id, done) })
		return
	}
	t.Logger.Warn("fencing command started", "pair", ps.record.Name, "host", string(f.Host), "procedure", f.Procedure)
	t.work.Go(func() {
		err := t.Fence(t.ctx, f.Host, *procedure)
		if done.OK = err == nil; !done.OK {
			done.Detail = err.Error()
		}
		t.fenced(id, done)
	})
}

func (t *Term) fenced(id pair.ID, done pair.FenceDone) {
	t.send(t.ctx, func() {
		if ps := t.pairs[id]; ps != nil {
			t.Logger.Warn("fencing command finished", "pair", ps.record.Name, "done", done.OK, "detail", done.Detail)
			t.step(ps, done)
		}
	})
}
