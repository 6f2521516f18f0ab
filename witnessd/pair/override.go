package pair

import "fmt"

// override is rule R18: a host has begun an epoch of its own, on an operator's word that its partner is off. The host
// accepts writes already, so there is no lease to wait for; the record follows at once, which also stops a partner that
// was running after all. Either host may bring the news.
func override(r Record, w *Watch) (Adopt, bool) {
	var best *Report
	for i := range w.Seen {
		rep := &w.Seen[i].Report
		if rep.Override && rep.Epoch > r.Epoch && r.index(rep.EpochPrimary) >= 0 && (best == nil || rep.Epoch > best.Epoch) {
			best = rep
		}
	}
	if best == nil {
		return Adopt{}, false
	}
	cause := fmt.Sprintf("an operator on %s stated that %s was off", best.EpochPrimary, r.Partner(best.EpochPrimary))
	return Adopt{Epoch: best.Epoch + 1, Primary: best.EpochPrimary, Cause: cause, Override: true}, true
}

// adoptOverride records it. A procedure that was under way has failed.
func (r *Record) adoptOverride(b Adopt, at int64) (Fact, *Refusal) {
	if r.index(b.Primary) < 0 || b.Epoch <= r.Epoch {
		return Fact{}, StaleRevision(*r, r.Revision)
	}
	if r.Procedure != nil {
		r.Last = &Outcome{Procedure: *r.Procedure, Reason: ReasonStaleEpoch, Detail: b.Cause, Ended: at}
	}
	if r.Cost != nil && !r.Cost.Served {
		r.Cost = nil // nobody measured on
	}
	r.Stage, r.Epoch, r.Right, r.Procedure = StageReady, b.Epoch, RightSole, nil
	r.Primary, r.Mirror = b.Primary, r.Partner(b.Primary)
	return r.fact(FactBreakGlass, b.Primary, "break glass: %s served alone while the witness was unreachable, and is "+
		"primary; %s", b.Primary, b.Cause), nil
}
