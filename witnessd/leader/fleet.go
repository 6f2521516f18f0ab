package leader

import (
	"hash/crc32"
	"slices"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// observeFleet returns the state beyond single pairs, for a caller with these labels.
func (t *Term) observeFleet(limits []string) admission.View {
	return admission.View{
		Now: t.now, Wall: t.Wall(), Campaigns: t.Ledger.Campaigns(), Drain: t.findDrain, RunsScript: t.runsScript,
		Drilled: t.yieldDrilled, Boot: t.hashBoot, Access: admission.NewAccess(limits, t.Ledger.HasLabels),
		PairedHosts: t.pairedHosts,
	}
}

// observeFleetUnattended is observeFleet for the work that the witness starts by itself.
func (t *Term) observeFleetUnattended() admission.View {
	v := t.observeFleet(nil)
	v.Drain = t.findDrainOrScript
	return v
}

// findDrain is the ledger's Drain, but a script counts from the moment at which its start is proposed. Until that is
// recorded, another campaign or an operator could otherwise begin to rely on the host.
func (t *Term) findDrain(host pair.HostID) (campaign.Campaign, bool) {
	for id, scripted := range t.campaigns.proposed {
		if scripted == host && host != "" {
			return t.findCampaign(id)
		}
	}
	return t.Ledger.Drain(host)
}

// findDrainOrScript is findDrain for campaigns and windows, which also wait for the script of a stopped campaign.
func (t *Term) findDrainOrScript(host pair.HostID) (campaign.Campaign, bool) {
	c, drained := t.findDrain(host)
	if !drained && t.runsScript(host) {
		return t.findCampaign(t.hosts[host].program.Campaign)
	}
	return c, drained
}

func (t *Term) runsScript(id pair.HostID) bool {
	h := t.hosts[id]
	return h != nil && h.program.Campaign != "" && !h.program.Ended
}

func (t *Term) findCampaign(id string) (campaign.Campaign, bool) {
	for _, c := range t.Ledger.Campaigns() {
		if c.ID == id {
			return c, true
		}
	}
	return campaign.Campaign{}, false
}

func (t *Term) yieldDrilled(yield func(pair.Record) bool) {
	for _, ps := range t.pairs {
		if (ps.record.Drill != nil || ps.startsDrill) && !yield(*ps.record) {
			return
		}
	}
}

func (t *Term) hashBoot(id pair.HostID) uint32 {
	if h := t.hosts[id]; h != nil && len(h.sessions) > 0 && h.isReporting(t.now) {
		return crc32.ChecksumIEEE([]byte(h.agent.Incarnation))
	}
	return 0
}

// describeHost returns a host with its addresses if it is in a pair.
func (t *Term) describeHost(id pair.HostID) (m pair.Member) {
	if h := t.hosts[id]; h != nil && len(h.pairs) > 0 {
		m, _ = h.pairs[0].record.Host(id)
	}
	return m
}

func (ps *pairState) observe() campaign.Pair {
	return campaign.Pair{Record: *ps.record, Watch: ps.watch, PausedAt: ps.pausedAt, ResumedAt: ps.resumedAt}
}

// loadPauseTimes dates the pauses by the recent history, for the campaigns that a new leader continues.
func (t *Term) loadPauseTimes() {
	if !slices.ContainsFunc(t.Ledger.Campaigns(), campaign.Campaign.UnderWay) {
		return
	}
	events := t.Ledger.Events(ledger.EventFilter{})
	changed := map[pair.ID]int64{}
	if len(events) == 0 {
		return
	}
	for i := range events {
		if f := &events[i].Fact; f.Kind == pair.FactModeChanged || f.Kind == pair.FactCreated {
			changed[f.Pair] = events[i].At
		}
	}
	for id, ps := range t.pairs {
		ps.pausedAt = min(ps.pausedAt, max(changed[id], events[0].At))
		if ps.record.Mode == pair.ModeAutomatic {
			ps.resumedAt = changed[id]
		}
	}
}

// submitRequest passes an admitted request to its pair. A drill reserves the pair's sites until it is recorded.
func (t *Term) submitRequest(ps *pairState, call pair.AdminCall) {
	before := ps.proposal
	t.stepPair(ps, call)
	if ps.proposal != before {
		_, ps.startsDrill = call.Request.(pair.DrillRequest)
	}
}

// scanWindows starts the drills and failbacks that are due. If there are any, it first probes the nodes, outside the
// loop.
func (t *Term) scanWindows() {
	if due := t.listDuePairs(); len(due) == 0 || t.CheckNodes == nil || t.schedule.IsRefreshing() {
		t.startDue(due, nil)
		return
	}
	t.schedule.Next = pair.Never
	t.work.Go(func() {
		problem := t.CheckNodes(t.ctx)
		t.postToLoop(t.ctx, func() { t.startDue(t.listDuePairs(), problem) })
	})
}

func (t *Term) listDuePairs() (due []*campaign.Pair) {
	wall := t.Wall()
	for _, ps := range t.pairs {
		if t.schedule.Needs(ps.record, wall) {
			due = append(due, new(ps.observe()))
		}
	}
	return due
}

func (t *Term) startDue(due []*campaign.Pair, nodeProblem *pair.Refusal) {
	v := t.observeFleetUnattended()
	v.NodeProblem = nodeProblem
	next, acts, obstacles := admission.Due(v, t.schedule, due)
	t.schedule = next
	for _, act := range acts {
		t.runCampaignAction(campaign.Campaign{}, act)
	}
	t.work.Go(func() { // thousands of lines must not delay leases
		for _, o := range obstacles {
			if o.Drill {
				t.Logger.Warn("scheduled drill cannot start yet", "pair", o.Pair, "reason", o.Refusal.Reason,
					"why", o.Refusal.Detail)
			} else {
				t.Logger.Warn("failback cannot start yet", "pair", o.Pair, "error", o.Refusal)
			}
		}
	})
}
