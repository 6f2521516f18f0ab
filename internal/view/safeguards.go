package view

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// defaultSpareTimeout is what a zero Policy.spare_after stands for.
const defaultSpareTimeout = 5 * time.Minute

const waitingText = "commits wait for a mirror, because the pair is strict"

// waitingState is the state of a pair whose commits wait.
func waitingState(p *witnessv1.Pair) State {
	cause := joinClauses(exposureCause(p), spareCountdown(p))
	if a := foregroundProcedure(p); a != nil {
		cause = activityState(p, a).Note
	}
	return State{"commits wait", Outage, "the pair is strict and has no synchronous standby: " + cause}
}

// spareTimeout returns how long the mirror may be gone before a spare replaces it; negative: forever.
func spareTimeout(p *witnessv1.Pair) time.Duration {
	return cmp.Or(p.GetPolicy().GetSpareAfter().AsDuration(), defaultSpareTimeout)
}

func siteLimit(p *witnessv1.Pair) time.Duration { return p.GetPolicy().GetSiteFailover().AsDuration() }

// Safeguards returns a row for each of the optional settings, such as strict commits, if the pair has a use for it,
// and for each running or scheduled operation.
func Safeguards(p *witnessv1.Pair) []Fact {
	var rows factList
	rows.addCell("strict", strictStatus(p))
	rows.addCell("sick primary", leaveSickStatus(p))
	rows.addCell("spare", spareStatus(p))
	rows.addCell("site failover", siteStatus(p))
	rows.addCell("preferred", preferenceStatus(p))
	rows.addText("sites", p.GetPolicy().GetSites())
	rows.addActivities(p)
	rows.addText("next", Scheduled(p.GetScheduled()))
	return rows
}

func strictStatus(p *witnessv1.Pair) table.Cell {
	switch {
	case CommitsWait(p):
		return table.Cell{Text: "COMMITS WAIT until a mirror acknowledges them", Style: table.Bad}
	case p.GetPolicy().GetStrict():
		return table.Cell{Text: "on: writes would stop without a mirror"}
	}
	return table.Cell{}
}

func leaveSickStatus(p *witnessv1.Pair) table.Cell {
	if blocked := p.GetLeaveSickBlocked(); blocked != nil {
		return table.Cell{Text: p.GetPrimary() + " is NOT being left: " + blockedText(blocked), Style: table.Warn}
	}
	return table.Cell{}
}

func spareStatus(p *witnessv1.Pair) table.Cell {
	switch {
	case !slices.ContainsFunc(p.GetReplicas(), isSpare):
		return table.Cell{}
	case spareTimeout(p) < 0:
		return table.Cell{Text: "off: only an operator replaces the mirror"}
	case p.GetAsOf().GetStale():
		return table.Cell{Text: "unknown: the data is stale", Style: table.Warn}
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return table.Cell{Text: "not used while automatic failover is off", Style: table.Warn}
	case p.GetStage() == witnessv1.Stage_STAGE_RESTORED:
		return table.Cell{Text: "not used until the restored pair is adopted", Style: table.Warn}
	case spareCountdown(p) != "":
		return table.Cell{Text: spareCountdown(p), Style: table.Warn}
	case p.GetNextSpare() != "":
		return table.Cell{Style: table.Good,
			Text: fmt.Sprintf("ready: %s would replace a lost mirror after %s", p.GetNextSpare(),
				formatExactly(spareTimeout(p)))}
	}
	for _, c := range p.GetReplicas() {
		switch {
		case !isSpare(c) || isRemote(p, c):
		case c.GetUsable():
			return table.Cell{Text: "NOT ready: the witness would lose its quorum with " + p.GetMirror(), Style: table.Warn}
		default:
			return table.Cell{Text: "NOT ready: " + blockedText(c.GetBlocked()), Style: table.Warn}
		}
	}
	return table.Cell{Text: "none in the site of the primary or the mirror"}
}

// spareCountdown says when a spare replaces a mirror that does not replicate, or returns "" if none will.
func spareCountdown(p *witnessv1.Pair) string {
	switch left := p.GetSpareIn().AsDuration(); {
	case p.GetNextSpare() == "" || p.GetSpareIn() == nil:
		return ""
	case left <= 0:
		return p.GetNextSpare() + " is due to become the mirror"
	default:
		return p.GetNextSpare() + " becomes the mirror in " + Duration(left)
	}
}

// isRemote reports whether a replica is in another site than both primary and mirror.
func isRemote(p *witnessv1.Pair, c *witnessv1.ReplicaState) bool {
	return !protocol.SharesSite(c.GetReplica().GetMember(), p.GetMembers())
}

func siteStatus(p *witnessv1.Pair) table.Cell {
	candidate := func(c *witnessv1.ReplicaState) bool { return isSpare(c) && isRemote(p, c) }
	switch {
	case siteLimit(p) == 0 && slices.ContainsFunc(p.GetReplicas(), candidate):
		return table.Cell{Text: "off: only an operator promotes a replica"}
	case siteLimit(p) == 0:
		return table.Cell{}
	case p.GetAsOf().GetStale():
		return table.Cell{Text: "unknown: the data is stale", Style: table.Warn}
	case !p.GetSiteFailoverReady():
		return table.Cell{Text: "NOT possible: " + blockedText(p.GetSiteFailoverBlocked()), Style: table.Bad}
	}
	return table.Cell{Style: table.Good,
		Text: fmt.Sprintf("ready: %s would take over, and lose at most %s of commits", p.GetSiteStandby(),
			formatExactly(siteLimit(p)))}
}

// safeguardSettings continues a policy's text with the settings that are in use or differ from their defaults.
func safeguardSettings(p *witnessv1.Pair) (text string) {
	if d := p.GetPolicy().GetMirrorLagTimeout(); d != nil {
		text += ", mirror lag timeout " + formatSetting(d)
	}
	if p.GetPolicy().GetLeaveSick() {
		text += ", switches over from a sick disk"
	}
	if tables := p.GetPolicy().GetDisposableTables(); tables != "" {
		text += ", disposable tables " + table.Clean(tables)
	}
	if p.GetPolicy().GetStrict() {
		text += ", strict"
	}
	if d := spareTimeout(p); d < 0 {
		text += ", spare after off"
	} else if d != defaultSpareTimeout || slices.ContainsFunc(p.GetReplicas(), isSpare) {
		text += ", spare after " + d.String()
	}
	if siteLimit(p) > 0 {
		text += ", site failover " + siteLimit(p).String()
	}
	if sites := p.GetPolicy().GetSites(); sites != "" {
		text += ", sites " + sites
	}
	return text
}

// FirstReplicaCost states what a pair gives up by having replicas (rule R22).
func (v View) FirstReplicaCost(p *witnessv1.Pair) string {
	return v.renderParagraph("note: now that "+p.GetName()+" has a replica, a primary that reboots accepts writes only "+
		"after it has reached the witness. Its mirror is no longer enough, because a replica may have been promoted "+
		"meanwhile.", "  ", table.Warn)
}

// PolicyCost states what a pair gives up for the safeguards that a change has turned on (rules R23 and R26).
func (v View) PolicyCost(p *witnessv1.Pair, change *witnessv1.Policy) (text string) {
	if change.GetStrict() {
		relief := "No spare is ready, so a lost host stops writes until it returns or you intervene."
		if p.GetNextSpare() != "" {
			relief = fmt.Sprintf("A lost host stops writes until it returns, or until spare %s replaces it after %v "+
				"(--spare-after).", p.GetNextSpare(), spareTimeout(p))
		}
		text += v.renderParagraph("note: commits now wait whenever there is no synchronous standby, also after a failover "+
			"and while the mirror restarts. "+relief, "  ", table.Warn)
	}
	if limit := change.GetSiteFailover().AsDuration(); limit > 0 {
		text += v.renderParagraph(fmt.Sprintf("note: a site failover takes about %[1]v, and loses up to %[1]v of "+
			"acknowledged commits. A primary that reaches neither the witness nor its site standby now stops within %[1]v, "+
			"even if its mirror is healthy. To wait until this is in effect:", limit), "  ", table.Warn) +
			commandLine("witnessctl pair wait "+p.GetName()+" --site-armed")
	}
	return text
}

// SiteSwitchCost warns if a switchover to a replica would leave a pair that spans two sites in one; else it is "".
func (v View) SiteSwitchCost(p *witnessv1.Pair, target string) string {
	site := siteOf(p, target)
	primary := siteOf(p, p.GetPrimary())
	mirror := siteOf(p, p.GetMirror())
	hasPartner := site == primary || site == mirror ||
		slices.ContainsFunc(p.GetReplicas(), func(c *witnessv1.ReplicaState) bool {
			return isSpare(c) && ReplicaHost(c) != target && siteOf(p, ReplicaHost(c)) == site
		})
	if primary == mirror || slices.Contains([]string{site, primary, mirror}, "") || !hasPartner {
		return ""
	}
	remote := p.GetMirror()
	if site == mirror {
		remote = p.GetPrimary()
	}
	return v.renderParagraph(fmt.Sprintf("warning: %[1]s becomes a spare, which leaves primary and mirror both in site "+
		"%[2]s: no synchronous standby would survive the loss of %[2]s. To span two sites again, run afterwards:",
		remote, site), "  ", table.Warn) + commandLine("witnessctl pair replace-mirror "+p.GetName()+" --host "+remote)
}
