package campaign

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// MovesSite reports whether the kind is a site switch or a site failover. Those have exactly one step for each pair.
func (k Kind) MovesSite() bool { return k == SiteSwitch || k == SiteFailover }

// PlanSite is [Plan] for a site switch or a site failover. The reports in the view decide between possible targets.
func PlanSite(o Order, s FleetView) (Campaign, *pair.Refusal) {
	c := Campaign{Kind: o.Kind, Place: o.Place, To: o.To, SiteOff: o.SiteOff, AtOnce: o.AtOnce}
	named := toSet(o.Pairs)
	from := toSet(o.Hosts)
	for _, p := range s.Pairs {
		r := p.Record
		if !named[r.ID] && !from[r.Primary] && !(from[r.Mirror] && c.isHalfSwitched(r)) {
			continue
		}
		step := Step{Pair: r.ID, State: Waiting}
		target := c.chooseTarget(p, s.Now)
		switch {
		case named[r.ID] && target == "":
			return c, c.refuseNoTarget(r)
		case c.Kind == SiteSwitch:
			step.Host = target
		case c.SiteOff != "" && r.SiteOf(r.Primary) != c.SiteOff:
			return c, &pair.Refusal{Reason: pair.ReasonHostOffUnconfirmed, Do: "select only pairs of the site that is off",
				Detail: fmt.Sprintf("%s, the primary of pair %s, is not in %s", r.Primary, r.Name, c.SiteOff)}
		default:
			step.Epoch = r.Epoch
		}
		c.Steps = append(c.Steps, step)
	}
	return c, nil
}

func toSet[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, item := range list {
		set[item] = true
	}
	return set
}

// isTarget reports whether the campaign's selector of target hosts matches a host of the pair.
func (c Campaign) isTarget(r pair.Record, host pair.HostID) bool {
	m, _ := r.Host(host)
	return (pair.Place("host="+host+",") + m.Place).In(c.To)
}

func (c Campaign) targetText() string { return strings.TrimPrefix(c.To, "host=") }

func (c Campaign) refuseNoTarget(r pair.Record) *pair.Refusal {
	return &pair.Refusal{Reason: pair.ReasonNoSpare, Do: "see witnessctl pair show " + r.Name,
		Detail: fmt.Sprintf("no host of pair %s matches %s", r.Name, c.To)}
}

// FollowSite is the part of [Campaign.Follow] for a site switch or a site failover. It returns the pair's new step, or
// false if no procedure of this campaign has started or ended. Its texts are replicated state too. For a site
// failover it does not read c.Steps, so a caller may collect the results for [Campaign.MoveAll].
func (c Campaign) FollowSite(before, after pair.Record) (Step, bool) {
	p := cmp.Or(before.Procedure, after.Procedure)
	if p == nil || p.Campaign != c.ID || (before.Procedure != nil && after.Procedure != nil) {
		return Step{}, false
	}
	step := Step{Pair: after.ID, Host: p.Target, State: Begun, Epoch: p.Epoch}
	if after.Procedure == nil {
		step = step.withOutcome(p.ID, after.Last)
	}
	if c.Kind == SiteFailover {
		return c.followPromotion(step, p.ID, after), true
	}
	return c.followSwitch(step, after)
}

// indexSteps returns the position of each pair's step in a site switch or a site failover.
func (c Campaign) indexSteps() map[pair.ID]int {
	index := make(map[pair.ID]int, len(c.Steps))
	for i := range c.Steps {
		index[c.Steps[i].Pair] = i
	}
	return index
}
