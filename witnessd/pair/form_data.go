package pair

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// checkPrimaryIsNewer protects the data of a new pair's mirror, which the primary's replaces. When a pair is
// re-created, it is easy to name the wrong host as primary, and there are no marks yet.
func (q *checklist) checkPrimaryIsNewer(r *Record, p, m *Engine) {
	relation := compareFirstCopies(p, m)
	q.require(relation == lineage.HasAll, "primary has the newer data", ReasonPrimaryData, func() string {
		text := fmt.Sprintf("%s is at %d:%X, %s at %d:%X", r.Primary, p.Timeline, p.Position, r.Mirror, m.Timeline,
			m.Position)
		switch relation {
		case lineage.HasAll:
			return text
		case lineage.LacksSome:
			return fmt.Sprintf("%[1]s has commits that %[2]s lacks; nothing was touched: remove the pair and create it "+
				"with %[1]s as primary, or, to give those commits up, empty the data directory of %[1]s", r.Mirror, r.Primary)
		case lineage.Unknown:
		}
		// A start by hand accepts writes, so it must not be advised beside a host that does too.
		if p.Stopped && !p.holding().HasExactEnd() && !m.runsAsPrimary() {
			text = fmt.Sprintf("%s is stopped and has no exact position, so start it first; %s", r.Primary, text)
		}
		return fmt.Sprintf("%s, which does not show who has more; nothing was touched: if this lasts, and %s was the "+
			"last to accept writes, move the data directory of %s away; otherwise remove the pair and create it with %[3]s "+
			"as primary", text, r.Primary, r.Mirror)
	})
}

// compareFirstCopies tells whether a new pair's primary has all that counts of its mirror's data. On one branch that is
// [lineage.Compare]. Otherwise no epoch shows which branch was given up, so the one that began later counts.
func compareFirstCopies(p, m *Engine) lineage.Relation {
	own := p.holding()
	mirror := m.holding()
	end := p.History.End()
	mirrorEnd := m.History.End()
	further := mirror.End() > own.End()
	switch {
	case m.SystemID != p.SystemID || m.Following:
		return lineage.HasAll
	case end.IsZero() || mirrorEnd.IsZero():
		return compareFirstPositions(p, m)
	case end.SameBranch(mirrorEnd):
		if further && mirrorEnd.Offset < end.Offset { // each has more of another GTID domain
			return knownIf(own.HasExactEnd(), lineage.LacksSome)
		}
		relation := lineage.Compare(own, mirror).Relation
		return knownIf(relation != lineage.HasAll || mirror.HasExactEnd() || p.runsAsPrimary(), relation)
	case !m.History.EndOf(end).IsZero() && (further || p.History.EndOf(mirrorEnd).IsZero()):
		// The mirror was promoted later. Both have the other's branch if they kept their server IDs through switchovers.
		return knownIf(own.HasExactEnd() && m.History.Contains(end), lineage.LacksSome)
	case !p.History.EndOf(mirrorEnd).IsZero(): // the primary was, but clients may have stayed with the other host
		return knownIf(!further || !m.runsAsPrimary(), lineage.HasAll)
	}
	return knownIf(mirrorEnd.Offset < end.Offset && !p.History.Lacks(mirrorEnd), lineage.HasAll)
}

func knownIf(proved bool, relation lineage.Relation) lineage.Relation {
	if !proved {
		return lineage.Unknown
	}
	return relation
}

// maxCountedTimeline is more than any count of promotions. A higher timeline is a random number.
const maxCountedTimeline = 10_000

// compareFirstPositions is compareFirstCopies if a history is missing. A higher timeline proves nothing by itself,
// because MariaDB draws its numbers at random.
func compareFirstPositions(p, m *Engine) lineage.Relation {
	// MariaDB has no position while it runs without its binlog, or is stopped and its binlog is unread. A mirror that
	// is or was in use may have newer writes then, unless only the primary is accepting them now.
	lacksPosition := p.Position == 0 || m.Position == 0
	wasUsed := p.Position > 0 || m.Position > 0 || m.runsAsPrimary()
	onlyPrimaryRuns := p.runsAsPrimary() && !m.runsAsPrimary()
	if lacksPosition && wasUsed && !onlyPrimaryRuns {
		return lineage.Unknown
	}
	further := m.Position > p.Position
	ahead := m.Timeline > p.Timeline || (further && (m.Timeline == p.Timeline || m.runsAsPrimary()))
	mirrorEnd := lineage.Point{Series: p.History.End().Series, Branch: m.Timeline, Offset: m.Position}
	if !p.History.EndOf(mirrorEnd).IsZero() { // the mirror's timeline is the primary's, or an earlier one
		ahead = ahead && further
	} else if p.History != nil || m.History != nil || p.Timeline > maxCountedTimeline {
		ahead = ahead || further
	}
	if m.Timeline == 0 || p.Timeline == 0 || !ahead {
		return lineage.HasAll
	}
	return knownIf(further && p.holding().HasExactEnd(), lineage.LacksSome)
}

// runsAsPrimary reports whether the instance commits transactions of its own.
func (e *Engine) runsAsPrimary() bool { return e.Commits == "held" || e.Commits == "alone" }
