package arbiter

import "github.com/witnessd/witnessd/witnessd/pair"

// reserveDrill refuses a drill that conflicts with a drain or another drill, and otherwise reserves the pair's site
// until the drill is recorded.
func (t *Term) reserveDrill(ps *pairState) *pair.Refusal {
	if bad := CheckNotDrained(t.Ledger, ps.record.Primary, ps.record.Mirror); bad != nil {
		return bad
	}
	for _, other := range t.pairs {
		if other != ps && (other.record.Drill != nil || other.startsDrill) {
			if bad := ps.record.Clash(*other.record); bad != nil {
				return bad
			}
		}
	}
	ps.startsDrill = true
	return nil
}
