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
	ready, left := 0, 0
	for _, s := range c.GetSteps() {
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_LEFT {
			left++
		} else {
			ready++
		}
	}
	head := fmt.Sprintf("%s, %d at once: %d can start now, %d cannot", c.GetTitle(), c.GetAtOnce(), ready, left)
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
	done, under := 0, 0
	for _, s := range c.GetSteps() {
		switch s.GetState() {
		case witnessv1.CampaignState_CAMPAIGN_STATE_DONE:
			done++
		case witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN:
			under++
		default:
		}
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
		if s.GetState() >= witnessv1.CampaignState_CAMPAIGN_STATE_FAILED {
			style = table.Bad
		}
		why := s.GetDetail()
		if s.GetDo() != "" {
			why += "; " + s.GetDo()
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: cmp.Or(s.GetPair(), "-")}, {Text: s.GetHost()},
			{Text: stepWord(c, s), Style: style}, {Text: why}})
	}
	return t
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
	t.Rows = slices.DeleteFunc(t.Rows, func(row []table.Cell) bool { return row[2].Style != table.Bad })
	return v.renderUnlessEmpty(t)
}

func stepWord(c *witnessv1.Campaign, s *witnessv1.CampaignStep) string {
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
	subject, did := s.GetPair(), ""
	switch c.GetKind() {
	case witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN:
		did = "is back on " + s.GetHost()
	case witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART:
		did = "was restarted"
	default:
		did = "moved off " + s.GetHost()
	}
	if subject == "" {
		subject, did = s.GetHost(), "has finished "+c.GetProgram()
	}
	switch s.GetState() {
	case witnessv1.CampaignState_CAMPAIGN_STATE_DONE:
		return strings.TrimSuffix(subject+" "+did+": "+s.GetDetail(), ": ")
	case witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN:
		if s.GetPair() == "" {
			return c.GetProgram() + " is running on " + subject
		}
		return ""
	case witnessv1.CampaignState_CAMPAIGN_STATE_FAILED:
		return subject + " failed: " + s.GetDetail()
	default:
		return ""
	}
}
