package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// PromotesReplica reports whether a kind of procedure makes a replica the primary, and so may lose commits.
func PromotesReplica(k witnessv1.ProcedureKind) bool {
	return k == witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA ||
		k == witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER
}

// Promotion shows what a forced promotion would do and lose.
func (v View) Promotion(a *witnessv1.ExplainPromotionResponse, target string) string {
	p := a.GetPair()
	var rows factList
	rows.addCell("data loss", table.Cell{Text: expectedLoss(a, target), Style: table.Bad})
	rows.addCell("better choice", table.Cell{Text: betterChoice(p, target, a.GetFurther()), Style: table.Warn})
	mirror := table.Cell{Text: a.GetMirror()}
	if !findHost(p, a.GetMirror()).GetFresh() {
		effect := "there is no automatic failover"
		if p.GetPolicy().GetStrict() {
			effect = waitingText
		}
		mirror = table.Cell{Text: a.GetMirror() + ", which is unreachable; until it returns, " + effect, Style: table.Warn}
	}
	rows.addCell("new mirror", mirror)
	if hosts := a.GetUnreachable(); len(hosts) > 0 {
		rows.addText("must be off", strings.Join(hosts, " and ")+"; a host that still reaches clients causes split brain")
	}
	return v.Copies(p) + v.renderParagraph("if "+target+" became the primary of "+p.GetName()+" now:", "", table.Plain) +
		v.renderFacts(rows)
}

// PromotionPlan shows the dry run of a promotion, with the command that starts it or the reason against it. named is
// the host that the operator has chosen; empty: the mirror, as long as no copy has more.
func (v View) PromotionPlan(a *witnessv1.ExplainPromotionResponse, named string) string {
	p := a.GetPair()
	target := cmp.Or(named, p.GetMirror())
	text := v.renderHeader(p.GetAsOf()) + "\n\n" + v.renderTitle(p, StateOf(p)) + "\n" + v.Promotion(a, target) +
		v.Beforehand(p, target) + "\n"
	var choices string
	if len(findKeepers(p)) > 0 || prefersPrimary(p) {
		choices = v.renderChoices(p)
	}
	if b := a.GetBlocked(); b != nil {
		text += v.renderParagraph("it would be refused: "+b.GetDetail()+" ("+b.GetReason()+")", "  ", table.Bad)
		if choices != "" {
			return text + choices
		}
		if Serves(p) && FindReplica(p, target).GetUsable() {
			text += "to move the primary without loss:\n" +
				commandLine("witnessctl pair switchover "+p.GetName()+" --to "+target)
		} else if best := bestStandby(p); best != "" && ((best != target && !Serves(p)) || b.GetReason() == "BETTER_COPY") {
			text += "the best standby that can be promoted is " + table.Clean(best) + ":\n" +
				commandLine("witnessctl pair failover "+p.GetName()+" --to "+best+" --dry-run")
		}
		return text
	}
	if prefersPrimary(p) && named == "" { // The mirror is only the default, so its command must not be the last word.
		return text + choices
	}
	command := forceCommand(p, named)
	return text + choices + v.renderParagraph("this was a dry run; to promote "+target+":", "", table.Plain) +
		commandLine(strings.Join(append([]string{command}, a.GetUnreachable()...), " --host-off "))
}

// expectedLoss gives the bounds of a promotion's loss. The lower one rests on the primary's last known position, so
// zero never means that nothing is lost.
func expectedLoss(a *witnessv1.ExplainPromotionResponse, target string) string {
	p := a.GetPair()
	c := findCopy(p, target)
	needsRelease := findHost(p, target).GetReport().GetEngine().GetNeedsRelease()
	lossless := c.GetComplete() && a.GetLossLimit() == nil && !needsRelease
	armedMirror := target == p.GetMirror() && p.GetRight() == witnessv1.Right_RIGHT_LEASED
	switch doubt := p.GetEstimate().GetLossOpen(); {
	case lossless && doubt == "":
		return "none"
	case slices.Contains(findKeepers(p), target):
		return commitsGivenUp(p, target, p.GetPrimary()) + "; " + howPrimarySaves(p)
	case c.GetDiverged() == p.GetPrimary():
		return "everything that " + p.GetPrimary() + " has committed since the two diverged"
	case target == p.GetPrimary():
		return "the acknowledged commits that " + target + " lacks"
	case doubt != "" && (lossless || armedMirror):
		return "unknown: " + doubt
	}
	text := leastLoss(primaryEngine(p), a.GetLoss().AsDuration(), a.GetLog())
	if text == "" {
		text = "unknown: " + target + " may lack what "
	} else {
		text += ", plus what "
	}
	text += p.GetPrimary() + " committed after its last known position"
	if limit := a.GetLossLimit(); limit.AsDuration() > 0 {
		text += "; at most " + formatSetting(limit) + " of commits in all"
	}
	return text
}

// leastLoss formats a lower bound in time and size, or returns "" if both are zero. It never rounds the time up.
func leastLoss(engine string, span time.Duration, size uint64) string {
	switch span = span.Truncate(time.Millisecond); {
	case span > 0 && size > 0:
		return fmt.Sprintf("at least %v of commits (%s)", span, formatDistance(engine, size))
	case span > 0:
		return fmt.Sprintf("at least %v of commits", span)
	case size > 0:
		return "at least " + formatDistance(engine, size)
	}
	return ""
}

// promotionLoss is lossText for the promotion of a replica, whose size is always a lower bound.
func promotionLoss(p *witnessv1.Pair) string {
	c := p.GetCost()
	if c.GetLossMore() {
		least := leastLoss(primaryEngine(p), c.GetLoss().AsDuration(), c.GetLog())
		return cmp.Or(least, "an unknown number of commits") + " lost"
	}
	text := "at most " + c.GetLoss().AsDuration().String() + " of commits lost"
	if c.GetLog() > 0 {
		text += " (" + leastLoss(primaryEngine(p), 0, c.GetLog()) + ")"
	}
	return text
}

// PromotionResult states what a procedure has lost by promoting a replica, and where the exact figure will appear.
// It returns "" unless that promotion is the pair's last change of primary.
func (v View) PromotionResult(p *witnessv1.Pair, procedure string) string {
	if c := p.GetCost(); c.GetProcedure() != procedure || !PromotesReplica(c.GetKind()) {
		return ""
	}
	return v.renderParagraph("impact: "+Impact(p), "  ", table.Warn) +
		v.renderParagraph("if commits were lost, the old primary saves them when it rejoins, and the event "+
			"COMMITS_SAVED gives the exact figure:", "  ", table.Plain) + commandLine("witnessctl events --pair "+p.GetName())
}
