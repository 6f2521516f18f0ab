package view

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// rtoText compares the estimated write downtime of a failover with the RTO.
func rtoText(p *witnessv1.Pair) string {
	e := p.GetEstimate()
	target := p.GetPolicy().GetRto()
	text := "unknown"
	if e != nil {
		text = estimateText(target, e.GetOutage(), e.GetOutageOpen(), "a failover now would take about ")
	}
	if e != nil && e.GetOutageOpen() == "" && p.GetPolicy().GetStrict() {
		text += "; commits would then wait for a new mirror"
	}
	return text + " (target " + formatSetting(target) + ")"
}

// rpoText leads with the estimated data loss of a failover. The RPO is only an alert threshold, and must not read as
// the loss that a synchronous pair allows.
func rpoText(p *witnessv1.Pair) string {
	e := p.GetEstimate()
	target := p.GetPolicy().GetRpo()
	text := "unknown"
	switch {
	case e == nil:
	case e.GetLoss().AsDuration() == 0 && e.GetLossOpen() == "":
		text = "zero: no acknowledged commit would be lost"
	default:
		text = estimateText(target, e.GetLoss(), e.GetLossOpen(), "a failover now would lose the commits of about ")
	}
	return text + " (alert threshold " + formatSetting(target) + ")"
}

func estimateText(target, guess *durationpb.Duration, open, would string) string {
	var text string
	switch {
	case open == "":
		text = would + Duration(guess.AsDuration())
	case guess.AsDuration() == 0:
		return "cannot be estimated: " + open
	default:
		text = "at least " + Duration(guess.AsDuration()) + " now: " + open
	}
	if guess.AsDuration() > target.AsDuration() {
		text += "; BEYOND THE TARGET"
	}
	return text
}

// renderTargets renders the RTO and RPO lines.
func (v View) renderTargets(p *witnessv1.Pair) string {
	if p.GetEstimate() == nil {
		return ""
	}
	return v.renderParagraph("RTO "+rtoText(p), "", table.Plain) + v.renderParagraph("RPO "+rpoText(p), "", table.Plain)
}

// CostTitle names a change of primary and its target.
func CostTitle(c *witnessv1.Cost) string {
	return procedureTitle(&witnessv1.Procedure{Kind: c.GetKind(), Target: c.GetTo()})
}

// lastOutageText describes the last change of primary or outage, and its impact.
func (v View) lastOutageText(p *witnessv1.Pair) string {
	c := p.GetCost()
	what := CostTitle(c)
	if c.GetProcedure() == "" {
		what = "outage of " + c.GetTo() + " without a failover"
	}
	return what + " " + v.formatTimeAgo(c.GetAt(), p.GetAsOf()) + ": " + Impact(p)
}

func lossText(p *witnessv1.Pair) string {
	c := p.GetCost()
	text := "at most " + Duration(c.GetLoss().AsDuration()) + " of commits lost"
	switch {
	case PromotesReplica(c.GetKind()):
		return promotionLoss(p)
	case c.GetLoss().AsDuration() == 0 && (!c.GetLossMore() || c.GetOnlyUnlogged()):
		return noLossText(c)
	case c.GetLoss().AsDuration() == 0:
		text = "an unknown number of commits lost"
	case c.GetLossMore():
		text = "more than " + Duration(c.GetLoss().AsDuration()) + " of commits lost"
	}
	if c.GetLog() > 0 {
		text += " (at least " + formatSize(p, c.GetLog()) + " not replicated)"
	}
	return text
}

// noLossText claims no more than is proved of a change of primary that shows no loss.
func noLossText(c *witnessv1.Cost) string {
	switch {
	case c.GetProcedure() == "": // A restart in the outage may have emptied unlogged tables.
		return "no logged commit lost"
	case c.GetFormer() == "" && c.GetDiscarded() != "":
		return "no logged commit lost"
	case c.GetFormer() == "":
		return "nothing lost"
	case c.GetExamined():
		return "no loss found when " + c.GetFormer() + " rejoined"
	}
	return "no loss known"
}

// Impact describes the downtime and data loss of the last change of primary or outage.
func Impact(p *witnessv1.Pair) string {
	c := p.GetCost()
	text := ""
	if c.GetOutageMore() {
		text = "more than "
	}
	text += Duration(c.GetOutage().AsDuration()) + " without a primary"
	if !c.GetServed() {
		text += " before it, and " + c.GetTo() + " accepts no writes yet"
	}
	return joinClauses(text+", "+lossText(p), c.GetDiscarded())
}
