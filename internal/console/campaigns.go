package console

import (
	"context"
	"net/http"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// campaignRow is a campaign as its pages show it.
type campaignRow struct {
	ID, Path, Title string
	Begun           string // when, by whom and why
	Progress        table.Cell
	Steps           table.Table
	More            int // steps that are not shown
	UnderWay        bool
}

// explainWaitingSteps adds the state of degraded pairs to their waiting steps, for which the witness stores no reason.
func explainWaitingSteps(m *witnessv1.Campaign, seen *snapshot) {
	if !seen.isCurrent() {
		return
	}
	notes := map[string]string{}
	for _, e := range seen.pairs {
		if e.State.Level != view.Fine && e.State.Note != "" {
			notes[e.GetName()] = e.State.Word + ": " + e.State.Note
		}
	}
	for _, s := range m.GetSteps() {
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_WAITING && s.GetDetail() == "" && !s.GetReplica() {
			s.Detail = notes[s.GetPair()]
		}
	}
}

func (c *Console) campaignRow(m *witnessv1.Campaign) campaignRow {
	if m.GetOutcome() == nil {
		explainWaitingSteps(m, c.cachedSnapshot())
	}
	o := campaignRow{
		ID: m.GetId(), Path: campaignPath(m), Title: m.GetTitle(), Begun: c.view.Begun(m), UnderWay: m.GetOutcome() == nil,
		Progress: table.Cell{Text: view.Progress(m), Style: view.CampaignStyle(m)}, Steps: view.Steps(m).Clean(),
	}
	if over := len(o.Steps.Rows) - pageSize; over > 0 {
		o.Steps.Rows = o.Steps.Rows[:pageSize]
		o.More = over
	}
	return o
}

// drillRow is a running drill.
type drillRow struct{ Pair, Text string }

type campaignsData struct {
	UnderWay, Ended []campaignRow
	Drills          []drillRow
}

// campaignsPage lists campaigns and running drills.
func (c *Console) campaignsPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	if p.lacksLeader() {
		return page{Template: "error", Title: "Campaigns", Data: "Campaigns wait until the witness has a leader again."}, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	a, err := c.adminClient().ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{})
	if err != nil && status.Code(err) != codes.PermissionDenied { // users limited by labels still see their drills
		return page{}, err
	}
	d := campaignsData{}
	for _, m := range slices.Backward(a.GetCampaigns()) {
		if o := c.campaignRow(m); o.UnderWay {
			d.UnderWay = append(d.UnderWay, o)
		} else {
			d.Ended = append(d.Ended, o)
		}
	}
	for _, e := range p.pairs {
		if e.GetDrill() != nil {
			d.Drills = append(d.Drills, drillRow{e.GetName(), table.Clean(c.view.Drill(e.GetDrill(), p.asOf))})
		}
	}
	return page{Template: "campaigns", Title: "Campaigns", Data: d}, nil
}

func (c *Console) fetchCampaign(ctx context.Context, id string) (*witnessv1.Campaign, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.adminClient().ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{Campaign: id})
	if err != nil || len(a.GetCampaigns()) == 0 {
		return nil, err
	}
	return a.GetCampaigns()[0], nil
}

// campaignPage shows a campaign's progress and its blocked steps.
func (c *Console) campaignPage(r *http.Request) (page, error) {
	if c.awaitSnapshot(r.Context()).lacksLeader() {
		return noLeaderPage("Campaign"), nil
	}
	m, err := c.fetchCampaign(r.Context(), r.PathValue("campaign"))
	if err != nil {
		return page{}, err
	}
	return page{Template: "campaign", Title: m.GetTitle(), Data: c.campaignRow(m)}, nil
}
