package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// drainNote lists a pair's drained hosts with the reasons.
func drainNote(p *witnessv1.Pair) string {
	var hosts []string
	for _, d := range p.GetDrained() {
		text := d.GetHost() + " is drained" + drainedBy(d)
		if d.GetHost() == p.GetPrimary() {
			text = "the primary is on a drained host: " + text
		}
		hosts = append(hosts, text)
	}
	return strings.Join(hosts, "; ")
}

func drainedBy(d *witnessv1.HostDrain) string {
	text := strings.TrimSuffix(d.GetBy()+": "+d.GetReason(), ": ")
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// Plan shows the dry run of a campaign.
func (v View) Plan(c *witnessv1.Campaign) string {
	ready := 0
	left := 0
	for _, s := range c.GetSteps() {
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_LEFT {
			left++
		} else if !isReplicaWarning(s) {
			ready++
		}
	}
	atOnce := fmt.Sprint(c.GetAtOnce())
	if c.GetKind() == witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_FAILOVER {
		atOnce = "all"
	}
	head := fmt.Sprintf("%s, %s at once: %d can start now, %d cannot", c.GetTitle(), atOnce, ready, left)
	if len(c.GetSteps()) == 0 {
		head = c.GetTitle() + ": no primary has to move"
	}
	return v.renderParagraph(head, "", table.Plain) + v.renderUnlessEmpty(Steps(c))
}

// Campaign shows a campaign's progress and steps.
func (v View) Campaign(c *witnessv1.Campaign) string {
	return v.renderParagraph(c.GetTitle()+" ("+c.GetId()+"), "+v.Begun(c)+": "+Progress(c), "", table.Plain) +
		v.renderUnlessEmpty(Steps(c))
}

// Begun describes when a campaign started, who requested it, and why.
func (v View) Begun(c *witnessv1.Campaign) string {
	return "started " + v.formatTime(c.GetStarted()) + requestedBy(c.GetBy(), c.GetReason())
}

// Campaigns lists campaigns, one per row.
func (v View) Campaigns(m *witnessv1.ListCampaignsResponse) string {
	if len(m.GetCampaigns()) == 0 {
		return "no campaigns\n"
	}
	t := table.Table{Columns: []table.Column{
		{Title: "CAMPAIGN"}, {Title: "WHAT"}, {Title: "STARTED"}, {Title: "BY", Drop: 1},
		{Title: "STATUS", Min: 30, Wrap: true},
	}}
	for _, c := range m.GetCampaigns() {
		t.Rows = append(t.Rows, []table.Cell{{Text: c.GetId()}, {Text: c.GetTitle()}, {Text: v.formatTime(c.GetStarted())},
			{Text: c.GetBy()}, {Text: Progress(c), Style: CampaignStyle(c)}})
	}
	return t.Render(v.Screen)
}

// CampaignStyle returns the style of a campaign's progress.
func CampaignStyle(c *witnessv1.Campaign) table.Style {
	switch {
	case c.GetOutcome() == nil:
		return table.Warn
	case c.GetOutcome().GetDone():
		return table.Good
	default:
		return table.Bad
	}
}

// Progress describes a campaign's progress or outcome.
func Progress(c *witnessv1.Campaign) string {
	if o := c.GetOutcome(); o != nil {
		if o.GetDone() {
			return "done: " + o.GetDetail()
		}
		return "not done: " + o.GetDetail()
	}
	done := 0
	under := 0
	for _, s := range c.GetSteps() {
		switch s.GetState() {
		case witnessv1.CampaignState_CAMPAIGN_STATE_DONE:
			done++
		case witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN:
			under++
		default:
		}
	}
	if done+under == 0 && c.GetAt() != nil {
		return startText(c)
	}
	return fmt.Sprintf("%d of %d done, %d in progress", done, len(c.GetSteps()), under)
}

// Steps returns the steps of a campaign, problems first.
func Steps(c *witnessv1.Campaign) table.Table {
	t := table.Table{Columns: []table.Column{
		{Title: "PAIR", Min: 12, Good: maxNameWidth}, {Title: "HOST", Min: 8, Good: maxNameWidth}, {Title: "STEP"},
		{Title: "WHY", Min: 30, Wrap: true},
	}}
	steps := slices.Clone(c.GetSteps())
	slices.SortStableFunc(steps, func(a, b *witnessv1.CampaignStep) int { return cmp.Compare(b.GetState(), a.GetState()) })
	for _, s := range steps {
		style := table.Plain
		if isReplicaWarning(s) {
			style = table.Warn
		} else if s.GetState() >= witnessv1.CampaignState_CAMPAIGN_STATE_FAILED {
			style = table.Bad
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: cmp.Or(s.GetPair(), "-")}, {Text: cmp.Or(s.GetHost(), "-")},
			{Text: stepWord(c, s), Style: style}, {Text: stepDetail(c, s, s.GetDo())}})
	}
	return t
}

// isReplicaWarning reports whether a replica has not restarted or, in a plan, could not.
func isReplicaWarning(s *witnessv1.CampaignStep) bool { return s.GetReplica() && s.GetDetail() != "" }

// stepDetail joins a step's loss, its detail and a remedy.
func stepDetail(c *witnessv1.Campaign, s *witnessv1.CampaignStep, remedy string) string {
	return joinClauses(stepLoss(c, s.GetLoss()), s.GetDetail(), remedy)
}

// stepLoss describes what a forced promotion loses. Commits after the primary's last message are unknown, so it never
// claims that nothing is lost.
func stepLoss(c *witnessv1.Campaign, loss *witnessv1.CampaignLoss) string {
	switch least := leastLoss(loss.GetEngine(), loss.GetTime().AsDuration(), loss.GetLog()); {
	case loss == nil:
		return ""
	case least == "":
		return "no known loss, but the last commits may be missing"
	case c.GetId() == "": // a plan
		return "would lose " + least
	default:
		return "lost " + least
	}
}

func (v View) renderUnlessEmpty(t table.Table) string {
	if len(t.Rows) == 0 {
		return ""
	}
	return t.Render(v.Screen)
}

// Trouble lists the steps of a campaign that failed or were skipped.
func (v View) Trouble(c *witnessv1.Campaign) string {
	t := Steps(c)
	t.Rows = slices.DeleteFunc(t.Rows, func(row []table.Cell) bool { return row[2].Style == table.Plain })
	return v.renderUnlessEmpty(t)
}

func stepWord(c *witnessv1.Campaign, s *witnessv1.CampaignStep) string {
	if isReplicaWarning(s) {
		return "warning"
	}
	if c.GetId() == "" { // a plan
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_LEFT {
			return "cannot start"
		}
		return "can start"
	}
	if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_LEFT {
		return "not done" // "left" would read as if the pair had left the host
	}
	if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN {
		return "running"
	}
	return enumWord(s.GetState().String(), "CAMPAIGN_STATE_")
}

// CampaignStep describes a step's new state, or returns "" if it is not worth a line.
func CampaignStep(c *witnessv1.Campaign, s *witnessv1.CampaignStep) string {
	subject := s.GetPair()
	did := ""
	switch c.GetKind() {
	case witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN:
		did = "is back on " + s.GetHost()
	case witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART:
		did = "was restarted"
	case witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_SWITCH:
		did = "has switched"
	case witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_FAILOVER:
		if did = "was left alone"; s.GetLoss() != nil {
			did = "failed over to " + s.GetHost()
		}
	default:
		did = "moved off " + s.GetHost()
	}
	if s.GetReplica() {
		subject = "replica " + s.GetHost() + " of " + subject
	}
	if subject == "" {
		subject = s.GetHost()
		did = "has finished " + c.GetProgram()
	}
	switch s.GetState() {
	case witnessv1.CampaignState_CAMPAIGN_STATE_DONE:
		return strings.TrimSuffix(subject+" "+did+": "+stepDetail(c, s, ""), ": ")
	case witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN:
		if s.GetPair() == "" {
			return c.GetProgram() + " is running on " + subject
		}
		if c.GetKind() == witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_SWITCH {
			return subject + " is switching: " + s.GetDetail()
		}
		return ""
	case witnessv1.CampaignState_CAMPAIGN_STATE_FAILED:
		if s.GetReplica() {
			return "warning: " + subject + " did not restart: " + s.GetDetail()
		}
		return subject + " failed: " + stepDetail(c, s, "")
	case witnessv1.CampaignState_CAMPAIGN_STATE_WAITING:
		if s.GetReason() == "" {
			return ""
		}
		return subject + " is waiting: " + stepDetail(c, s, s.GetDo())
	default:
		return ""
	}
}
