package drills

import (
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/internal/apierr"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Verdict extends pair.DrillVerdict with the preconditions outside the pair. The arbiter checks drains and other drills
// again when the drill starts. nodeProblem is nil if all nodes are healthy, and visible selects the pairs that the
// verdict may name.
func Verdict(
	l *ledger.Ledger, live arbiter.PairSnapshot, nodeProblem *pair.Refusal, visible func(pair.ID) bool,
) pair.Verdict {
	v := pair.DrillVerdict(live.Record, live.Watch, live.Now)
	var conflict *pair.Refusal
	for r := range l.All() {
		if r.Drill != nil && r.ID != live.Record.ID && conflict == nil {
			if conflict = live.Record.Clash(r); conflict != nil && !visible(r.ID) {
				conflict.Detail = "another pair is being drilled there"
			}
		}
	}
	for _, check := range []struct {
		name, good string
		bad        *pair.Refusal
	}{
		{"every node supports drills", "all do", apierr.RequireSupport(l.SupportsDrills(), "drills")},
		{"no host is drained", "neither is", arbiter.CheckNotDrained(l, live.Record.Primary, live.Record.Mirror)},
		{"no other drill in the site", "there is none", conflict},
		{"witness is healthy", "every node is reachable", nodeProblem},
	} {
		p := pair.Precondition{Name: check.name, OK: check.bad == nil, Detail: check.good}
		if check.bad != nil {
			p.Reason, p.Detail = check.bad.Reason, check.bad.Detail
		}
		v.Preconditions = append(v.Preconditions, p)
	}
	return v
}
