// Package admission holds the rules that reach beyond one pair. Operators' requests, the steps of campaigns, drills,
// failbacks, moves off a sick disk and their dry runs all pass [Admit] before the pair applies its own rules.
// [Queue] orders the leader's work, and limits how much of it is in flight. The package is pure.
//
// It guarantees that:
//
//   - no planned change moves a primary to a drained host;
//   - no planned change makes a pair, a cluster or the witness depend on a drained machine that may be switched off;
//   - nothing unattended starts in a paused pair, or moves a primary to a sick host;
//   - a site has one drill at a time.
//
// Failovers do not pass through it, and it refuses no operator's repair. Both may use a drained host.
package admission

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// View is the leader's state beyond single pairs.
type View struct {
	Now       pair.Instant
	Wall      int64               // Unix milliseconds
	Campaigns []campaign.Campaign // oldest first
	// Drain looks a host up in [campaign.Drained].
	Drain func(pair.HostID) (campaign.Campaign, bool)
	// Drilled yields the pairs with a running or proposed drill.
	Drilled iter.Seq[pair.Record]
	// Boot returns a hash of the current boot of a host's machine; 0: unknown. It may be nil.
	Boot func(pair.HostID) uint32
	// RunsScript reports whether a host still runs a script, even that of a stopped campaign. It may be nil.
	RunsScript func(pair.HostID) bool
	// NodeProblem is set if a probe has found an unhealthy node.
	NodeProblem *pair.Refusal
	Access      Access
	PairedHosts int // how many hosts are in a pair
}

// WithCampaigns returns the view as it would be with these campaigns and their drains.
func (v View) WithCampaigns(all []campaign.Campaign) View {
	drained := campaign.Drained(all)
	v.Campaigns = all
	v.Drain = func(host pair.HostID) (campaign.Campaign, bool) {
		c, ok := drained[host]
		return c, ok
	}
	return v
}

// Request is a change of one pair, with its origin. By default that is an operator.
type Request struct {
	Request   pair.AdminRequest
	Campaign  *campaign.Campaign // of which it is a step
	Automatic bool               // a window has opened, or the primary is sick; see [Due] and [SickHosts.Scan]
}

// Check is the result of one rule.
type Check struct {
	Name    string
	Passed  string // what a dry run shows if Refusal is nil; empty: nothing
	Refusal *pair.Refusal
}

// Decision lists the rules that apply to a request.
type Decision []Check

// Refusal returns the first refusal, or nil if the request is admitted.
func (d Decision) Refusal() *pair.Refusal {
	for _, c := range d {
		if c.Refusal != nil {
			return c.Refusal
		}
	}
	return nil
}

// AddTo appends the checks to the pair's own verdict, for a dry run.
func (d Decision) AddTo(v pair.Verdict) pair.Verdict {
	for _, c := range d {
		p := pair.Precondition{Name: c.Name, OK: c.Refusal == nil, Detail: c.Passed}
		if !p.OK {
			p.Reason = c.Refusal.Reason
			p.Detail = c.Refusal.Detail
		}
		if !p.OK || c.Passed != "" {
			v.Preconditions = append(v.Preconditions, p)
		}
	}
	return v
}

// Admit decides whether a request may be passed to its pair.
func Admit(v View, p campaign.Pair, req Request) Decision {
	r := &p.Record
	effect := pair.PredictEffect(*r, p.Watch, req.Request, v.Now)
	if effect.Forced || (effect.Repairs && req.Campaign == nil) { // a campaign's exchange only prepares a planned move
		return nil
	}
	_, drill := req.Request.(pair.DrillRequest)
	drained := Check{Name: "mirror's host is not drained",
		Refusal: cmp.Or(v.CheckNotDrained(effect.Targets...), v.checkNoScript(effect.Targets))}
	if drill {
		drained.Name = "no host is drained"
		drained.Passed = "neither is"
	}
	d := Decision{
		drained,
		{Name: "pair is not paused", Refusal: req.checkPause(&p)},
		{Name: "no work is in the way", Refusal: req.checkRunningWork(r)},
	}
	if drained.Refusal == nil && !effect.Repairs {
		d = append(d, Check{Name: "drained hosts stay safe", Refusal: v.checkDrainsStaySafe(r, effect.After)})
	}
	if drill || req.Automatic || req.Campaign != nil {
		d = append(d, Check{Name: "no primary moves to a sick host", Refusal: checkNotSick(&p, effect.Targets, v.Now)})
	}
	if drill {
		d = append(d, Check{"no other drill in the site", "there is none", v.checkOtherDrills(r)})
	}
	if s, ok := req.Request.(pair.SwitchoverRequest); ok && s.LeavesSick {
		return d // Clients suffer, so this does not wait until all is well.
	}
	if drill || req.Automatic {
		d = append(d, Check{"witness is healthy", "every node is reachable", v.NodeProblem})
	}
	if req.Automatic { // no operator is there to judge a warning
		d = append(d, Check{Name: "no host has a warning", Refusal: pair.WarningsVerdict(*r, p.Watch, v.Now).Refusal()})
	}
	return d
}

// ForCampaign returns a pair as a campaign needs it, so that each of its steps passes [Admit].
func (v *View) ForCampaign(p campaign.Pair) campaign.Pair {
	_, p.Drained = v.Drain(p.Record.Mirror)
	p.Admit = func(c campaign.Campaign, p campaign.Pair, request pair.AdminRequest) *pair.Refusal {
		return Admit(*v, p, Request{Request: request, Campaign: &c}).Refusal()
	}
	return p
}

// AddPairTo adds a pair to a campaign's view, and records whether a script runs on its primary's host.
func (v *View) AddPairTo(s *campaign.FleetView, p campaign.Pair) {
	s.Pairs = append(s.Pairs, v.ForCampaign(p))
	if other, _ := v.Drain(p.Record.Primary); other.Kind == campaign.Run {
		s.Scripted = append(s.Scripted, p.Record.Primary)
	}
}

// checkPause lets only an operator who could have known of a pause act in it.
func (req Request) checkPause(p *campaign.Pair) *pair.Refusal {
	r := &p.Record
	unattended := req.Automatic || (req.Campaign != nil && req.Campaign.IsUnattendedIn(p))
	if req.Campaign != nil && r.Mode == pair.ModeAutomatic {
		return req.Campaign.CheckSkipped(p)
	}
	if !unattended || r.Mode == pair.ModeAutomatic {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonNotAutomatic, Do: "witnessctl pair resume " + r.Name,
		Detail: fmt.Sprintf("pair %s is paused, so nothing starts there unattended", r.Name)}
}

// checkRunningWork keeps routine campaigns from preempting a procedure such as a replica's reclone, which may have run
// for hours. The other campaigns were ordered to move the primary, and so preempt like an operator's switchover.
func (req Request) checkRunningWork(r *pair.Record) *pair.Refusal {
	if c := req.Campaign; c == nil || (c.Kind != campaign.Restart && c.Kind != campaign.Run) {
		return nil
	}
	return campaign.CheckNoBackgroundWork(r)
}

func (v *View) checkOtherDrills(r *pair.Record) *pair.Refusal {
	for other := range v.Drilled {
		if bad := r.Clash(other); bad != nil && other.ID != r.ID {
			if !v.Access.Covers(other.ID) {
				bad.Detail = "another pair is being drilled there"
			}
			return bad
		}
	}
	return nil
}
