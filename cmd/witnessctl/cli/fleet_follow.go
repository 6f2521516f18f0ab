package cli

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// runCampaign starts a campaign and waits for it, or prints its plan for a dry run. It returns a nil campaign if
// none was started.
func (r *runner) runCampaign(ctx context.Context, o *campaignOptions) (*witnessv1.Campaign, error) {
	if o.at != nil {
		return nil, r.scheduleCampaign(ctx, o)
	}
	if o.dry {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ExplainCampaign,
			&witnessv1.ExplainCampaignRequest{Order: o.order})
		if err != nil {
			return nil, err
		}
		if err := r.printResponse(a, func(v view.View) string { return v.Plan(a.GetCampaign()) }); err != nil {
			return nil, err
		}
		for _, s := range a.GetCampaign().GetSteps() {
			if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_LEFT {
				return nil, notReadyError{}
			}
		}
		return nil, nil
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.StartCampaign,
		&witnessv1.StartCampaignRequest{Order: o.order, By: r.globals.by, Reason: o.reason})
	if err != nil {
		return nil, err
	}
	c := a.GetCampaign()
	if o.noWait {
		return c, r.printResponse(a, func(view.View) string {
			return c.GetTitle() + " is in progress: campaign " + c.GetId() +
				"\nwatch it: witnessctl fleet wait " + c.GetId() + "\n"
		})
	}
	if err := r.printInfo("%s: campaign %s\n", c.GetTitle(), c.GetId()); err != nil {
		return c, err
	}
	return r.followCampaign(ctx, c.GetId(), true)
}

// campaignWatcher holds the state of watchCampaign.
type campaignWatcher struct {
	run     *runner
	start   time.Time
	printed map[string]string      // the last line or reason to wait, by pair and host
	status  atomic.Pointer[string] // text of the progress line
	last    *witnessv1.Campaign
}

// followCampaign is watchCampaign within the limit of --wait.
func (r *runner) followCampaign(ctx context.Context, id string, started bool) (c *witnessv1.Campaign, err error) {
	err = r.limitWait(ctx, "campaign "+id, "witnessctl fleet wait "+id, func(ctx context.Context) (err error) {
		c, err = r.watchCampaign(ctx, id, started)
		return err
	})
	return c, err
}

// watchCampaign prints the steps of a campaign until it finishes, and reconnects if a node fails.
func (r *runner) watchCampaign(ctx context.Context, id string, started bool) (*witnessv1.Campaign, error) {
	nodes, err := r.apiClient()
	if err != nil {
		return nil, err
	}
	f := &campaignWatcher{run: r, start: clock.Now(), printed: map[string]string{}}
	text := "waiting for the witness"
	f.status.Store(&text)
	stop := r.progress.Start(func() string { return *f.status.Load() })
	err = client.Watch(ctx, nodes,
		client.WatchOptions{IdleTimeout: procedureIdleTimeout, UnavailableTimeout: procedureWatchTimeout},
		client.Stream[witnessv1.WatchCampaignResponse]{
			Open:   adminStream(witnessv1.AdminServiceClient.WatchCampaign, &witnessv1.WatchCampaignRequest{Campaign: id}),
			Handle: f.handleUpdate,
		})
	stop()
	if err != nil {
		if refusal, ok := errors.AsType[*client.RefusalError](err); ok && !started && f.last == nil {
			return nil, refusal // there is no such campaign
		}
		return nil, &watchLostError{what: "campaign " + id, resumeCommand: "witnessctl fleet wait " + id, err: err}
	}
	o := f.last.GetOutcome()
	if r.settings.Output != outputTable {
		err = r.printResponse(&witnessv1.WatchCampaignResponse{Campaign: f.last}, nil)
	} else {
		err = r.write(r.newView().Trouble(f.last))
	}
	if !o.GetDone() {
		err = errors.Join(err, &notDoneError{&witnessv1.Outcome{Reason: o.GetReason(), Detail: o.GetDetail()}})
	}
	return f.last, err
}

// handleUpdate prints the steps whose description has changed.
func (f *campaignWatcher) handleUpdate(m *witnessv1.WatchCampaignResponse) (done bool, err error) {
	c := m.GetCampaign()
	f.last = c
	now := c.GetTitle() + ": " + view.Progress(c)
	f.status.Store(&now)
	elapsed := view.Elapsed(clock.Since(f.start))
	for _, s := range c.GetSteps() {
		subject := s.GetPair() + "@" + s.GetHost()
		text := view.CampaignStep(c, s)
		key := text
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_WAITING {
			// One line for each reason: a detail can count seconds, and is absent while other steps run.
			key = cmp.Or(s.GetReason(), f.printed[subject])
		}
		if f.printed[subject] == key {
			continue
		}
		f.printed[subject] = key
		if text != "" {
			if err := f.run.printInfo("%s  %s\n", elapsed, text); err != nil {
				return true, err
			}
		}
	}
	if c.GetOutcome() == nil {
		return false, nil
	}
	return true, f.run.printInfo("%s  %s\n", elapsed, view.Progress(c))
}
