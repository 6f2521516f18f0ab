package manifest

import (
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// listMembers returns the hosts of a pair in any role.
func listMembers(live *witnessv1.Pair) []*witnessv1.Member {
	all := slices.Clone(live.GetMembers())
	for _, c := range live.GetReplicas() {
		all = append(all, c.GetReplica().GetMember())
	}
	return all
}

// findMember returns a host of a pair in any role, or nil.
func findMember(live *witnessv1.Pair, name string) *witnessv1.Member {
	for _, m := range listMembers(live) {
		if m.GetHost() == name {
			return m
		}
	}
	return nil
}

// checkRoles refuses a file that only a change of roles could satisfy. Failovers and spares permute the roles of a
// pair's hosts, but never add or drop a host, so any permutation matches.
func (p *planner) checkRoles() {
	primary := p.live.GetPrimary()
	mirror := p.live.GetMirror()
	for _, h := range p.Pair.listHosts() {
		switch m, isMember := findMember(p.live, h.name), h.name == primary || h.name == mirror; {
		case m == nil && h.replica == nil:
			p.refusef(h.key, "%s is not one of its hosts, and apply never replaces the primary (%s) or the mirror (%s); "+
				"correct the file, or first run witnessctl pair replace-mirror %s --host %[1]s", h.name, primary, mirror, p.Name)
			return
		case m != nil && h.hasInstance && h.instance != m.GetInstance():
			p.refusef(h.key, "its instance on %s is %s, not %s; correct the file", h.name, m.GetInstance(), h.instance)
		case h.replica == nil && view.FindReplica(p.live, h.name).GetReplica().GetDelay().AsDuration() > 0:
			p.refusef(h.key, "%s is a delayed replica, so it cannot take over; list it under replicas, and %s and %s "+
				"under hosts", h.name, primary, mirror)
		case h.replica == nil && !isMember:
			p.notef("%s is a replica at present; the primary is %s and the mirror %s", h.name, primary, mirror)
		case h.replica != nil && isMember && h.replica.Delay != nil && *h.replica.Delay > 0:
			p.refusef(h.key, "%s is the primary or the mirror at present, so it cannot have a delay", h.name)
		}
	}
	for _, name := range []string{primary, mirror} {
		if p.Pair.Replicas != nil && !p.Pair.hasHost(name) {
			p.refusef("replicas", "%s is the primary or the mirror at present, so it cannot be removed; list it", name)
		}
	}
	if want := p.Pair.InitialPrimary; p.live.GetStage() == witnessv1.Stage_STAGE_FORMING && want != "" && want != primary {
		p.refusef("initial_primary", "it is forming with %s as primary; if that is wrong, run witnessctl pair remove %s",
			primary, p.Name)
	}
}

func (p *planner) planReplicas() {
	count := len(p.live.GetReplicas())
	for _, h := range p.Pair.listHosts() {
		if h.replica == nil || h.name == p.live.GetPrimary() || h.name == p.live.GetMirror() {
			continue
		}
		from := view.FindReplica(p.live, h.name).GetReplica()
		to := h.overrideReplica(from)
		if to.GetSpare() && to.GetDelay().AsDuration() > 0 {
			p.refusef(h.key, "a delayed replica cannot be a spare; write spare: false or delay: 0s")
		}
		if from == nil {
			p.requireFullAdmin(h.key, "add replicas")
			count++
			if count == 1 {
				p.notef("with a replica, a primary that reboots accepts writes only after it has reached the witness")
			} else if count == maxReplicas+1 {
				p.refusef(h.key, "a pair can have %d replicas; remove one before you add another", maxReplicas)
			}
		}
		if was, is := describeReplica(from), describeReplica(to); was != is {
			p.addStep(h.key, &witnessv1.SetReplicaRequest{
				Pair: p.live.GetId(), Replica: to, ExpectedRevision: p.live.GetRevision(), By: p.By,
			}, Change{Key: "replicas." + h.name, From: was, To: is})
		}
	}
}

// overrideReplica returns base, which is nil for a new replica, with the options that the file sets.
func (h host) overrideReplica(base *witnessv1.Replica) *witnessv1.Replica {
	c := &witnessv1.Replica{Member: h.toMember(), Spare: base.GetSpare(), Delay: base.GetDelay()}
	if base != nil {
		c.Member.Instance = base.GetMember().GetInstance()
	}
	if h.replica.Spare != nil {
		c.Spare = *h.replica.Spare
	}
	if h.replica.Delay != nil {
		c.Delay = durationpb.New(*h.replica.Delay)
	}
	return c
}

func describeReplica(c *witnessv1.Replica) string {
	switch delay := c.GetDelay().AsDuration(); {
	case c == nil:
		return ""
	case c.GetSpare():
		return "spare"
	case delay > 0:
		return "delayed by " + formatDuration(delay)
	}
	return "replica"
}

func (p *planner) planRemovals() {
	for _, c := range p.live.GetReplicas() {
		name := c.GetReplica().GetMember().GetHost()
		if p.Pair.Replicas == nil || p.Pair.hasHost(name) {
			continue
		}
		if !p.Prune && p.DryRun {
			p.notef("removing %s stops its database, and needs --prune", name)
		} else if !p.Prune {
			p.refusef("replicas", "replica %s is not listed; list it, or pass --prune to remove it and stop its database", name)
		}
		p.addStep("replicas", &witnessv1.RemoveReplicaRequest{
			Pair: p.live.GetId(), Host: name, ExpectedRevision: p.live.GetRevision(), By: p.By,
		}, Change{Key: "replicas." + name, From: describeReplica(c.GetReplica())})
	}
}
