package protocol

import (
	"fmt"
	"maps"
	"slices"

	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fleet simulates the witness's state beyond single pairs: campaigns, and which pairs are being drilled.
type fleet struct {
	s     *schedule
	all   []campaign.Campaign
	entry *entry // proposed, and not applied yet
	begun int
	// How many campaigns have ended, and how many of them succeeded.
	ended, done int
}

// entry is a log entry about a campaign.
type entry struct {
	by    *leadership
	apply func()
}

// orders is one leader's volatile campaign state.
type orders struct {
	watches  map[string]campaign.Watch
	schedule admission.Schedule
	// seen is what it had applied when it was deposed.
	seen []campaign.Campaign
}

// advanceCampaigns runs one round of a leader, which may have been deposed without knowing it.
func (f *fleet) advanceCampaigns(r *leadership) {
	if r.orders.watches == nil {
		r.orders.watches, r.orders.schedule = map[string]campaign.Watch{}, admission.NewSchedule(r.instant())
	}
	if r.instant() >= r.orders.schedule.Next {
		f.startDue(r)
	}
	for _, c := range r.appliedCampaigns() {
		if !c.UnderWay() || f.entry != nil && f.entry.by == r {
			continue
		}
		watch, acts := campaign.Next(c, r.orders.watches[c.ID], f.buildView(r, c))
		r.orders.watches[c.ID] = watch
		for _, a := range acts {
			f.executeAction(r, c.ID, a)
		}
	}
}

func (f *fleet) executeAction(r *leadership, id string, a campaign.Action) {
	switch a := a.(type) {
	case campaign.Submit:
		for i, w := range f.s.pairs {
			if w.record.ID == a.Pair {
				w.step(r.leaders[i], pair.AdminCall{Request: a.Request})
			}
		}
	case campaign.Refresh:
		for i, w := range f.s.pairs {
			if w.record.ID == a.Pair {
				w.step(r.leaders[i], pair.Refresh{})
			}
		}
	case campaign.Move:
		f.proposeChange(r, id, func(c campaign.Campaign) campaign.Campaign { return c.Move(a.Step) })
	case campaign.Finish:
		f.proposeChange(r, id, func(c campaign.Campaign) campaign.Campaign {
			f.s.logf("%s ends: %+v", c.ID, a.Outcome)
			a.Outcome.Ended = (f.s.now + releaseTimeout - campaign.CommitReleaseTimeout).Milliseconds()
			return c.End(a.Outcome, a.Left)
		})
	}
}

// proposeChange changes a campaign once the entry is committed. A deposed leader's entry is committed only
// sometimes.
func (f *fleet) proposeChange(r *leadership, id string, change func(campaign.Campaign) campaign.Campaign) {
	if r != f.s.leadership {
		return
	}
	e := &entry{by: r}
	e.apply = func() {
		if i := f.findCampaign(id); i >= 0 && f.all[i].UnderWay() {
			f.putCampaign(i, change(f.all[i]))
		}
	}
	f.entry = e
	f.s.after(durationOr(f.s.commits, commit), func() {
		if f.entry == e && f.s.leadership == r {
			f.entry = nil
			e.apply()
		}
	})
}

// resolveLastProposal decides what becomes of the former leader's last entry, before the next one begins.
func (f *fleet) resolveLastProposal() {
	if f.entry != nil && f.s.outlive != nil && f.s.outlive() {
		f.entry.apply()
	}
	f.entry = nil
}

func (f *fleet) findCampaign(id string) int {
	return slices.IndexFunc(f.all, func(c campaign.Campaign) bool { return c.ID == id })
}

func (f *fleet) putCampaign(i int, c campaign.Campaign) {
	f.all = slices.Clone(f.all)
	f.all[i] = c
	if c.UnderWay() {
		return
	}
	if f.ended++; c.Outcome.Done {
		f.done++
		f.s.counts["campaign done"]++
	}
}

func (f *fleet) buildView(r *leadership, c campaign.Campaign) campaign.FleetView {
	s := campaign.FleetView{Now: r.instant(), Wall: f.s.now.Milliseconds(), Programs: map[pair.HostID]campaign.Program{}}
	v := r.observeFleet()
	s.Drained = v.DrainedMachines(nil, func(pair.HostID) pair.Member { return pair.Member{} })
	for _, w := range f.s.pairs {
		v.AddPairTo(&s, r.observePair(w))
	}
	for _, step := range c.Steps {
		if step.Pair != "" || step.State != campaign.Begun {
			continue
		}
		if a := f.s.agentOf(string(step.Host)); a.alive && !a.frozen && !f.s.linkCut(a.name, "w") {
			s.Programs[step.Host] = a.programStatus(c.ID)
		}
	}
	return s
}

// mayBegin applies the witness's refusals that are due to campaigns.
func (f *fleet) mayBegin(body pair.Body) *pair.Refusal {
	start, ok := body.(pair.StartProcedure)
	if !ok || start.Procedure.Campaign == "" {
		return nil
	}
	if i := f.findCampaign(start.Procedure.Campaign); i >= 0 && f.all[i].UnderWay() {
		return nil
	}
	return &pair.Refusal{Reason: campaign.ReasonEnded, Detail: "the campaign has ended"}
}

// trackChange updates campaigns after a pair's change, and checks that a site has one drill at a time.
func (f *fleet) trackChange(before, after pair.Record) {
	for _, p := range []*pair.Procedure{before.Procedure, after.Procedure} {
		if p != nil && f.findCampaign(p.Campaign) >= 0 {
			i := f.findCampaign(p.Campaign)
			f.all = slices.Clone(f.all)
			f.all[i] = f.all[i].Follow(before, after)
			break
		}
	}
	if before.Drill != nil && after.Drill == nil && after.DrillDone {
		f.s.counts["drill done"]++
	}
	if before.Drill != nil || after.Drill == nil {
		return
	}
	for _, w := range f.s.pairs {
		if w.record.ID != after.ID && w.record.Drill != nil && after.Clash(w.record) != nil {
			w.violate("%s is drilled at the same time and at the same site", after.Name)
		}
	}
}

func (r *leadership) appliedCampaigns() []campaign.Campaign {
	if r.deposed || r.e.fleet == nil {
		return r.orders.seen
	}
	return r.e.fleet.all
}

func (r *leadership) observePair(w *world) campaign.Pair {
	l := r.leaders[w.place]
	return campaign.Pair{Record: w.recordOf(l), Watch: l.watch}
}

func (r *leadership) observeFleet() admission.View {
	var drilled []pair.Record
	for i, w := range r.e.pairs {
		if l := r.leaders[i]; w.recordOf(l).Drill != nil || l.startsDrill {
			drilled = append(drilled, w.recordOf(l))
		}
	}
	v := admission.View{Now: r.instant(), Wall: r.e.now.Milliseconds(), Drilled: slices.Values(drilled)}
	return v.WithCampaigns(r.appliedCampaigns())
}

// admitRequest applies the rules beyond the pair to an operator's request.
func (w *world) admitRequest(req pair.AdminRequest) *pair.Refusal {
	return admission.Admit(w.leader.observeFleet(), w.leader.observePair(w), admission.Request{Request: req}).Refusal()
}

// startDue starts the drills and failbacks whose windows are open.
func (f *fleet) startDue(r *leadership) {
	var pairs []*campaign.Pair
	for _, w := range f.s.pairs {
		pairs = append(pairs, new(r.observePair(w)))
	}
	next, acts, _ := admission.Due(r.observeFleet(), r.orders.schedule, pairs)
	r.orders.schedule = next
	for _, a := range acts {
		f.s.logf("due: %+v", a)
		f.executeAction(r, "", a)
	}
}

// startCampaign starts a campaign and reports whether it was accepted.
func (f *fleet) startCampaign(o campaign.Order) bool {
	var records []pair.Record
	for _, w := range f.s.pairs {
		records = append(records, w.record)
	}
	c, bad := campaign.Plan(o, records, f.all)
	if bad == nil {
		bad = c.Conflict(f.all)
	}
	if bad != nil || f.s.leadership == nil {
		return false
	}
	f.begun++
	c.ID = fmt.Sprintf("%v-%d", c.Kind, f.begun)
	f.all = append(slices.Clip(f.all), c)
	f.s.logf("%s begins: %+v", c.ID, o)
	return true
}

func (f *fleet) undrainAll() {
	hosts := slices.Sorted(maps.Keys(campaign.Drained(f.all)))
	f.startCampaign(campaign.Order{Kind: campaign.Undrain, Hosts: hosts, AtOnce: 1, Stay: true})
}

func (f *fleet) endAll(reason pair.Reason) {
	for i, c := range f.all {
		if c.UnderWay() {
			f.putCampaign(i, c.End(campaign.Outcome{Reason: reason}, nil))
		}
	}
}

// isIdle reports whether no campaign and no drill is under way.
func (f *fleet) isIdle() bool {
	return !slices.ContainsFunc(f.all, campaign.Campaign.UnderWay) &&
		!slices.ContainsFunc(f.s.pairs, func(w *world) bool { return w.record.Drill != nil })
}
