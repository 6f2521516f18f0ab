package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/lineage"
)

// checkPrimaryIsNewer protects the data of a new pair's mirror, which the primary's replaces. When a pair is
// re-created, it is easy to name the wrong host as primary, and there are no marks yet.
func (q *checklist) checkPrimaryIsNewer(r *Record, p, m *Engine) {
	g := measureFirstGap(p, m)
	q.require(g.excluded, "primary has the newer data", ReasonPrimaryData, func() string {
		text := fmt.Sprintf("%s is at %d:%X, %s at %d:%X", r.Primary, p.Timeline, p.Position, r.Mirror, m.Timeline,
			m.Position)
		switch {
		case g.excluded:
			return text
		case g.proved:
			return fmt.Sprintf("%s; nothing was touched: remove the pair and create it with %s as primary, or, if that "+
				"host's data is not needed, empty its data directory", text, r.Mirror)
		}
		return fmt.Sprintf("%s, which does not show who has more; nothing was touched: if this lasts, and %s was the "+
			"last to accept writes, move the data directory of %s away", text, r.Primary, r.Mirror)
	})
}

// measureFirstGap tells whether a new pair's primary is older than its mirror.
func measureFirstGap(p, m *Engine) gap {
	end, mirrorEnd := p.History.End(), m.History.End()
	further := m.knownEnd() > p.knownEnd()
	switch {
	case m.SystemID != p.SystemID || m.Following:
		return gap{excluded: true}
	case end.IsZero() || mirrorEnd.IsZero():
		return measureFirstGapByPosition(p, m)
	case end.SameBranch(mirrorEnd) && further:
		return gap{proved: p.hasExactEnd()}
	case end.SameBranch(mirrorEnd):
		return gap{excluded: m.hasExactEnd() || p.runsAsPrimary()}
	case !m.History.EndOf(end).IsZero() && (further || p.History.EndOf(mirrorEnd).IsZero()):
		// The mirror was promoted later. Both have the other's branch if they kept their server IDs through switchovers.
		return gap{proved: p.hasExactEnd() && m.History.Contains(end)}
	case !p.History.EndOf(mirrorEnd).IsZero(): // the primary was, but clients may have stayed with the other host
		return gap{excluded: !further || !m.runsAsPrimary()}
	}
	return gap{excluded: mirrorEnd.Offset < end.Offset && !p.History.Lacks(mirrorEnd)}
}

// maxCountedTimeline is more than any count of promotions. A higher timeline is a random number.
const maxCountedTimeline = 10_000

// measureFirstGapByPosition is measureFirstGap if a history is missing. A higher timeline proves nothing by itself,
// because MariaDB draws its numbers at random.
func measureFirstGapByPosition(p, m *Engine) gap {
	further := m.Position > p.Position
	ahead := m.Timeline > p.Timeline || further && (m.Timeline == p.Timeline || m.runsAsPrimary())
	mirrorEnd := lineage.Point{Series: p.History.End().Series, Branch: m.Timeline, Offset: m.Position}
	if !p.History.EndOf(mirrorEnd).IsZero() { // the mirror's timeline is the primary's, or an earlier one
		ahead = ahead && further
	} else if p.History != nil || m.History != nil || p.Timeline > maxCountedTimeline {
		ahead = ahead || further
	}
	if m.Timeline == 0 || p.Timeline == 0 || !ahead {
		return gap{excluded: true}
	}
	return gap{proved: further && p.hasExactEnd()}
}

// runsAsPrimary reports whether the instance commits transactions of its own.
func (e *Engine) runsAsPrimary() bool { return e.Commits == "held" || e.Commits == "alone" }
