package view

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// rto is how long clients may be without a primary, and would be if it were lost now.
func rto(p *witnessv1.Pair) string {
	e, target := p.GetEstimate(), p.GetPolicy().GetRto()
	return "target " + target.AsDuration().String() + estimated(target, e.GetOutage(), e.GetOutageOpen(),
		e != nil, "a failover now would take about ")
}

// rpo is how much time's worth of commits may be lost, and would be.
func rpo(p *witnessv1.Pair) string {
	e, target := p.GetEstimate(), p.GetPolicy().GetRpo()
	if e != nil && e.GetLoss().AsDuration() == 0 && e.GetLossOpen() == "" {
		return "target " + target.AsDuration().String() + "; the mirror has every acknowledged commit"
	}
	return "target " + target.AsDuration().String() + estimated(target, e.GetLoss(), e.GetLossOpen(),
		e != nil, "a failover now would lose the commits of about ")
}

func estimated(target, guess *durationpb.Duration, open string, known bool, would string) string {
	text := "; "
	switch {
	case !known:
		return ""
	case open == "":
		text += would + Duration(guess.AsDuration())
	case guess.AsDuration() == 0:
		return text + "cannot be estimated: " + open
	default:
		text += "at least " + Duration(guess.AsDuration()) + " now: " + open
	}
	if guess.AsDuration() > target.AsDuration() {
		text += "; BEYOND THE TARGET"
	}
	return text
}

// targets are the lines of rto and rpo.
func (v View) targets(p *witnessv1.Pair) string {
	if p.GetEstimate() == nil {
		return ""
	}
	return v.paragraph("RTO "+rto(p), "", table.Plain) + v.paragraph("RPO "+rpo(p), "", table.Plain)
}

// cost is what the last change of primary or outage has cost.
func (v View) cost(p *witnessv1.Pair) string {
	c := p.GetCost()
	what := Kind(c.GetKind()) + " to " + c.GetTo()
	if c.GetProcedure() == "" {
		what = "outage of " + c.GetTo() + " without a failover"
	}
	return what + " " + v.since(c.GetAt(), p.GetAsOf()) + ": " + Toll(p)
}

func lost(c *witnessv1.Cost, engine string) string {
	text := "at most the commits of " + Duration(c.GetLoss().AsDuration()) + " lost"
	switch {
	case c.GetLoss().AsDuration() == 0 && !c.GetLossMore():
		return "nothing lost"
	case c.GetLoss().AsDuration() == 0:
		text = "an unknown number of commits lost"
	case c.GetLossMore():
		text = "the commits of more than " + Duration(c.GetLoss().AsDuration()) + " lost"
	}
	if c.GetLog() > 0 {
		text += " (" + size(c.GetLog(), engine) + " of log)"
	}
	return text
}

// Toll is what the last change of primary or outage has cost clients.
func Toll(p *witnessv1.Pair) string {
	c, text := p.GetCost(), ""
	if c.GetOutageMore() {
		text = "more than "
	}
	text += Duration(c.GetOutage().AsDuration()) + " without a primary"
	if !c.GetServed() {
		text += " before it, and " + c.GetTo() + " does not serve yet"
	}
	return text + ", " + lost(c, member(p, c.GetTo()).GetEngine())
}
