package view

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// rto compares the estimated write downtime of a failover with the RTO.
func rto(p *witnessv1.Pair) string {
	e, target := p.GetEstimate(), p.GetPolicy().GetRto()
	return "target " + target.AsDuration().String() + estimated(target, e.GetOutage(), e.GetOutageOpen(),
		e != nil, "a failover now would take about ")
}

// rpo compares the estimated data loss of a failover with the RPO.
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

// targets renders the RTO and RPO lines.
func (v View) targets(p *witnessv1.Pair) string {
	if p.GetEstimate() == nil {
		return ""
	}
	return v.paragraph("RTO "+rto(p), "", table.Plain) + v.paragraph("RPO "+rpo(p), "", table.Plain)
}

// cost describes the last change of primary or outage, and its impact.
func (v View) cost(p *witnessv1.Pair) string {
	c := p.GetCost()
	what := Kind(c.GetKind()) + " to " + c.GetTo()
	if c.GetProcedure() == "" {
		what = "outage of " + c.GetTo() + " without a failover"
	}
	return what + " " + v.since(c.GetAt(), p.GetAsOf()) + ": " + Toll(p)
}

func lost(c *witnessv1.Cost, engine string) string {
	text := "at most " + Duration(c.GetLoss().AsDuration()) + " of commits lost"
	switch {
	case c.GetLoss().AsDuration() == 0 && !c.GetLossMore():
		return "nothing lost"
	case c.GetLoss().AsDuration() == 0:
		text = "an unknown number of commits lost"
	case c.GetLossMore():
		text = "more than " + Duration(c.GetLoss().AsDuration()) + " of commits lost"
	}
	if c.GetLog() > 0 {
		text += " (" + size(c.GetLog(), engine) + " not replicated)"
	}
	return text
}

// Toll describes the downtime and data loss of the last change of primary or outage.
func Toll(p *witnessv1.Pair) string {
	c, text := p.GetCost(), ""
	if c.GetOutageMore() {
		text = "more than "
	}
	text += Duration(c.GetOutage().AsDuration()) + " without a primary"
	if !c.GetServed() {
		text += " before it, and " + c.GetTo() + " accepts no writes yet"
	}
	return text + ", " + lost(c, member(p, c.GetTo()).GetEngine())
}
