package admission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// CheckNotDrained returns a refusal if one of the hosts is drained.
func (v View) CheckNotDrained(hosts ...pair.HostID) *pair.Refusal {
	for _, host := range hosts {
		switch c, drained := v.Drain(host); {
		case drained && c.ID == "": // the campaign of a dry run
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "drain one host of a pair at a time",
				Detail: fmt.Sprintf("%s would be drained too", host)}
		case drained && c.Kind == campaign.Run:
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "wait for the script to finish",
				Detail: fmt.Sprintf("%s is drained while script %s runs there (%s)", host, c.Program, c.Why())}
		case drained:
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "witnessctl host undrain " + string(host),
				Detail: fmt.Sprintf("%s is drained (%s)", host, c.Why())}
		}
	}
	return nil
}

func (v *View) checkNoScript(hosts []pair.HostID) *pair.Refusal {
	for _, host := range hosts {
		if v.RunsScript != nil && v.RunsScript(host) {
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "wait for the script to finish, or terminate it there",
				Detail: fmt.Sprintf("%s still runs the script of a stopped campaign", host)}
		}
	}
	return nil
}

// AdmitCreate is [Admit] for a new pair. The members have their places, as far as those are known.
func AdmitCreate(v View, spec pair.Create) *pair.Refusal {
	r := pair.Record{Name: spec.Name, Members: spec.Members, Primary: spec.Primary, Mode: spec.Mode, Policy: spec.Policy}
	r.Mirror = r.Partner(r.Primary)
	primary, _ := r.Host(r.Primary)
	return cmp.Or(v.checkDrainsStaySafe(nil, r), v.checkPlaceNotDrained(primary, v.mayBeSwitchedOff))
}

// checkDrainsStaySafe refuses a change after which the loss of all drained hosts would stop a pair that it does not
// stop now. before is nil for a new pair.
func (v *View) checkDrainsStaySafe(before *pair.Record, after pair.Record) *pair.Refusal {
	bad := v.predictWithoutDrained(after)
	if bad != nil && (before == nil || v.predictWithoutDrained(*before) == nil) {
		return bad
	}
	return nil
}

func (v *View) predictWithoutDrained(r pair.Record) *pair.Refusal {
	lost := pair.Lost{Hosts: map[pair.HostID]bool{}}
	first := pair.HostID("")
	for _, m := range r.Hosts() {
		if v.mayBeSwitchedOff(m.Host) {
			lost.Hosts[m.Host] = true
			first = cmp.Or(first, m.Host)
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

// mayBeSwitchedOff reports whether a host is drained and not known to have rebooted since. Scripts turn strict mode on
// again between the reboot and the undrain, and must keep working; witnessctl then only warns.
func (v *View) mayBeSwitchedOff(host pair.HostID) bool {
	c, drained := v.Drain(host)
	i, listed := slices.BinarySearch(c.Hosts, host)
	if !listed || c.UnderWay() || v.Boot == nil || len(c.Outcome.Boots) != len(c.Hosts)*len(unknownBoot) {
		return drained
	}
	then := c.Outcome.Boots[i*len(unknownBoot):][:len(unknownBoot)]
	now := v.EncodeBoots(host)
	return then == now || then == unknownBoot || now == unknownBoot
}

const unknownBoot = "\x00\x00\x00\x00"

// EncodeBoots returns the hosts' current boots as [campaign.Outcome.Boots].
func (v View) EncodeBoots(hosts ...pair.HostID) string {
	var boots []byte
	for _, host := range hosts {
		b := v.Boot(host)
		boots = append(boots, byte(b>>24), byte(b>>16), byte(b>>8), byte(b))
	}
	return string(boots)
}

// CheckMachineNotDrained is CheckNotDrained for a host that may have no pair, so that the drain of its place does not
// list it. Such a drain lasts as long as that of any host in its list.
func (v View) CheckMachineNotDrained(m pair.Member) *pair.Refusal {
	return cmp.Or(v.checkPlaceNotDrained(m, func(pair.HostID) bool { return true }), v.CheckNotDrained(m.Host))
}

// checkPlaceNotDrained refuses a host that the drain of its place does not list, while a host of that drain counts.
func (v *View) checkPlaceNotDrained(m pair.Member, counts func(pair.HostID) bool) *pair.Refusal {
	for i, c := range v.Campaigns {
		if c.DrainsPlace(m.Place) && !slices.Contains(c.Hosts, m.Host) && slices.ContainsFunc(v.listStillDrained(i), counts) {
			return &pair.Refusal{Reason: campaign.ReasonDrained, Do: "end that drain first; see witnessctl host list",
				Detail: fmt.Sprintf("%s is in %s, which is drained (%s)", m.Host, c.Place, c.Why())}
		}
	}
	return nil
}

// listStillDrained returns the hosts that campaign i has drained and no later one has undrained. View.Drain cannot
// tell, because a later drain or a script hides the campaign there.
func (v *View) listStillDrained(i int) []pair.HostID {
	if v.Campaigns[i].Kind != campaign.Drain {
		return nil
	}
	hosts := slices.Clone(v.Campaigns[i].Hosts)
	for _, c := range v.Campaigns[i+1:] {
		if c.Kind == campaign.Undrain {
			hosts = slices.DeleteFunc(hosts, func(host pair.HostID) bool {
				_, undrained := slices.BinarySearch(c.Hosts, host)
				return undrained
			})
		}
	}
	return hosts
}

// AdmitCluster is [Admit] for a cluster. While one node is drained, the other needs the witness's vote.
func AdmitCluster(v View, x campaign.Cluster, req cluster.Request) *pair.Refusal {
	if req != (cluster.Remove{Force: true}) {
		return nil
	}
	if _, inUse := x.Watch.HandleRequest(x.Record, cluster.Remove{}, "", "", x.Now); inUse == nil {
		return nil
	}
	for _, h := range x.Hosts {
		if bad := v.CheckMachineNotDrained(h.Member); bad != nil {
			bad.Detail += " and may be switched off, which without the witness's vote would cost the cluster its quorum"
			return bad
		}
	}
	return nil
}

// DrainedMachines returns the drained hosts, and the machines of the nodes that may be in drained places. describe
// returns a host's addresses, if they are known.
func (v View) DrainedMachines(nodes []pair.Node, describe func(pair.HostID) pair.Member) (all []pair.Member) {
	var machines []pair.HostID
	for i, c := range v.Campaigns {
		hosts := v.listStillDrained(i)
		machines = append(machines, hosts...)
		for _, n := range nodes {
			if len(hosts) > 0 && (c.DrainsPlace(n.Place) || (c.Place != "" && n.Up && n.PlaceUnknown)) {
				machines = append(machines, pair.HostID(n.ID))
			}
		}
	}
	slices.Sort(machines)
	for _, host := range slices.Compact(machines) {
		m := describe(host)
		m.Host = host
		all = append(all, m)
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
