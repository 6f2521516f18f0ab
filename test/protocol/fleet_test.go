package protocol

import (
	"fmt"
	"slices"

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
	watches map[string]campaign.Watch
	// seen is what it had applied when it was deposed.
	seen []campaign.Campaign
}

// advanceCampaigns runs one round of a leader, which may have been deposed without knowing it.
func (f *fleet) advanceCampaigns(r *leadership) {
	if r.orders.watches == nil {
		r.orders.watches = map[string]campaign.Watch{}
	}
	all := f.all
	if r.deposed {
		all = r.orders.seen
	}
	for _, c := range all {
		if !c.UnderWay() || f.entry != nil && f.entry.by == r {
			continue
		}
		watch, acts := campaign.Next(c, r.orders.watches[c.ID], f.buildView(r, c, all))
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
				w.step(r.leaders[i], pair.AdminCall{Wish: a.Wish})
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

func (f *fleet) buildView(r *leadership, c campaign.Campaign, all []campaign.Campaign) campaign.FleetView {
	s := campaign.FleetView{Now: r.instant(), Wall: f.s.now.Milliseconds(), Programs: map[pair.HostID]campaign.Program{}}
	drained := campaign.Drained(all)
	for i, w := range f.s.pairs {
		record := w.recordOf(r.leaders[i])
		_, away := drained[record.Mirror]
		s.Pairs = append(s.Pairs, campaign.Pair{Record: record, Watch: r.leaders[i].watch, Drained: away})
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

// mayDrill checks the other pairs for recorded and proposed drills, as the witness does.
func (f *fleet) mayDrill(w *world) bool {
	for _, other := range f.s.pairs {
		about := other.record.Drill != nil
		if p := other.proposed; p != nil {
			_, begins := p.Command.Body.(pair.StartDrill)
			about = about || begins
		}
		if other != w && about && w.record.Clash(other.record) != nil {
			return false
		}
	}
	return true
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
