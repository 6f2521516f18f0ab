package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// CheckNotDrained returns a refusal if one of the hosts is drained.
func (v View) CheckNotDrained(hosts ...pair.HostID) *pair.Refusal {
	for _, host := range hosts {
		switch c, drained := v.Drain(host); {
		case drained && c.ID == "": // the campaign of a dry run
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "drain one host of a pair at a time",
				Detail: fmt.Sprintf("%s would be drained too", host)}
		case drained:
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "witnessctl host undrain " + string(host),
				Detail: fmt.Sprintf("%s is drained (%s)", host, c.Why())}
		}
	}
	return nil
}

// AdmitCreate is [Admit] for a new pair.
func AdmitCreate(v View, spec pair.Create) *pair.Refusal {
	r := pair.Record{Name: spec.Name, Members: spec.Members, Primary: spec.Primary, Mode: spec.Mode, Policy: spec.Policy}
	r.Mirror = r.Partner(r.Primary)
	return v.checkDrainsStaySafe(nil, r)
}

// checkDrainsStaySafe refuses a change after which the loss of all drained hosts would stop a pair that it does not
// stop now. before is nil for a new pair.
func (v *View) checkDrainsStaySafe(before *pair.Record, after pair.Record) *pair.Refusal {
	bad := v.predictWithoutDrained(after)
	if bad == nil || before != nil && v.predictWithoutDrained(*before) != nil {
		return nil
	}
	return bad
}

func (v *View) predictWithoutDrained(r pair.Record) *pair.Refusal {
	lost, first := pair.Lost{Hosts: map[pair.HostID]bool{}}, pair.HostID("")
	for _, m := range r.Hosts() {
		if v.mayBeSwitchedOff(m.Host) {
			lost.Hosts[m.Host], first = true, cmp.Or(first, m.Host)
		}
	}
	bad := v.CheckNotDrained(first)
	if bad == nil {
		return nil
	}
	p := pair.PredictSettled(r, lost)
	if p.Fate == pair.FateServes {
		return nil
	}
	bad.Detail += fmt.Sprintf(" and may be switched off, which after this change would stop writes to pair %s: %s",
		r.Name, p.Detail)
	return bad
}

// mayBeSwitchedOff reports whether a host is drained and has not come back from its maintenance. Scripts turn strict
// mode on again between the reboot and the undrain, and must keep working; witnessctl then only warns.
func (v *View) mayBeSwitchedOff(host pair.HostID) bool {
	c, drained := v.Drain(host)
	return drained && (c.UnderWay() || v.AgentSince == nil || v.AgentSince(host) <= c.Outcome.Ended)
}

// DrainedMachines returns the drained hosts, and the machines of the nodes in drained places. describe returns a
// host's addresses, if they are known.
func (v View) DrainedMachines(nodes []pair.Node, describe func(pair.HostID) pair.Member) (all []pair.Member) {
	drained, seen := campaign.Drained(v.Campaigns), map[string]bool{}
	for _, host := range slices.Sorted(maps.Keys(drained)) {
		c := drained[host]
		if c.Kind != campaign.Drain { // a campaign's program must not restart its host
			continue
		}
		m := describe(host)
		m.Host = host
		all = append(all, m)
		for _, n := range nodes {
			if !seen[c.Place] && c.DrainsPlace(n.Place) {
				all = append(all, pair.Member{Host: pair.HostID(n.ID)})
			}
		}
		seen[c.Place] = true
	}
	return all
}

// AdmitNodes refuses a change of the witness's nodes after which its quorum would begin to depend on drained machines.
// Removing a node that is down, or adding one on another machine, never does that.
func AdmitNodes(before, after []pair.Node, drained []pair.Member) *pair.Refusal {
	loss := pair.LoseNodes(after, nil, drained)
	if len(loss.Nodes) == 0 || !loss.QuorumLost() || pair.LoseNodes(before, nil, drained).QuorumLost() {
		return nil
	}
	return &pair.Refusal{Reason: campaign.ReasonDrained,
		Do: "first add a node on another machine, or end the drain; see witnessctl host list",
		Detail: fmt.Sprintf("after this change the witness would lose its quorum when the drained machine of node %s is "+
			"switched off (%d voting nodes left, %d needed)", strings.Join(loss.Nodes, " and "), loss.Left, loss.Needed)}
}
