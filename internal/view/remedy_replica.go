package view

import (
	"cmp"
	"fmt"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// waitingRemedy lists the ways to end the wait of a strict pair's commits.
func waitingRemedy(p *witnessv1.Pair) string {
	first := "bring " + p.GetMirror() + " back"
	if m := findHost(p, p.GetMirror()); isReplicating(m) || m.GetFresh() && m.GetReport().GetEngine().GetStep() != "" {
		first = "wait until " + p.GetMirror() + " has caught up"
	}
	return joinClauses(first, exchangeRemedy(p),
		"or commit without a synchronous standby: witnessctl pair set "+p.GetName()+" --strict=false")
}

// exchangeRemedy names a replica that could replace a mirror that does not replicate, or returns "".
func exchangeRemedy(p *witnessv1.Pair) string {
	if isReplicating(findHost(p, p.GetMirror())) || !findHost(p, p.GetPrimary()).GetFresh() {
		return ""
	}
	var local, remote string
	for _, c := range p.GetReplicas() {
		switch {
		case !c.GetUsable():
		case isRemote(p, c):
			remote = cmp.Or(remote, ReplicaHost(c))
		default:
			local = cmp.Or(local, ReplicaHost(c))
		}
	}
	host, cost := cmp.Or(p.GetNextSpare(), local, remote), ""
	switch host {
	case "":
		return ""
	case remote:
		cost = ", so that commits cross sites"
	}
	return fmt.Sprintf("or make %[1]s the mirror now%[2]s: witnessctl pair replace-mirror %[3]s --host %[1]s", host, cost,
		p.GetName())
}

// lostSiteRemedy is for a pair whose primary and mirror are both unreachable. It returns "" for any other, and if no
// replica can help.
func lostSiteRemedy(p *witnessv1.Pair) string {
	primary := findHost(p, p.GetPrimary())
	if primary.GetFresh() || findHost(p, p.GetMirror()).GetFresh() || p.GetProcedure() != nil {
		return ""
	}
	best := furthestReplica(p)
	switch {
	case best == nil, hostReachingPrimary(p) != "":
		return ""
	case p.GetSiteFailoverReady():
		return fmt.Sprintf("wait: %s takes over automatically about %v after its last contact with %s",
			p.GetSiteStandby(), siteLimit(p), p.GetPrimary())
	}
	return fmt.Sprintf("bring %s or %s back; or, if both are off, %s", p.GetPrimary(), p.GetMirror(),
		dryRunAdvice(p, best))
}

// betterReplicaRemedy names a replica that is a better choice for a forced failover than the mirror, or returns "".
func betterReplicaRemedy(p *witnessv1.Pair) string {
	best, mirror := furthestReplica(p), findHost(p, p.GetMirror())
	if best == nil || mirror.GetReport().GetEngine().GetPromotable() && compareProgress(best, mirror) <= 0 {
		return ""
	}
	return fmt.Sprintf("bring %s back; or, if it is off, %s", p.GetPrimary(), dryRunAdvice(p, best))
}

func dryRunAdvice(p *witnessv1.Pair, replica *witnessv1.HostState) string {
	return fmt.Sprintf("see what promoting %[1]s would lose: witnessctl pair failover %[2]s --to %[1]s --dry-run",
		replica.GetHost(), p.GetName())
}

// hostReachingPrimary returns a host that reaches the primary's agent, or "".
func hostReachingPrimary(p *witnessv1.Pair) string {
	for _, h := range AllHosts(p) {
		if h.GetHost() != p.GetPrimary() && h.GetFresh() && h.GetReport().GetHearsPartner() {
			return h.GetHost()
		}
	}
	return ""
}

// furthestReplica returns the promotable replica that has the most commits, or nil. It is only a suggestion for a dry
// run, in which the witness compares the replicas itself.
func furthestReplica(p *witnessv1.Pair) (best *witnessv1.HostState) {
	for _, c := range p.GetReplicas() {
		h := c.GetHost()
		if !h.GetFresh() || isDelayed(c) || !h.GetReport().GetEngine().GetPromotable() || h.GetReport().GetFollowed() == 0 {
			continue
		}
		if order := compareProgress(h, best); order > 0 || order == 0 && !isSpare(FindReplica(p, best.GetHost())) {
			best = h
		}
	}
	return best
}

// compareProgress orders copies by the epoch in which they last replicated, and then by position.
func compareProgress(a, b *witnessv1.HostState) int {
	return cmp.Or(cmp.Compare(a.GetReport().GetFollowed(), b.GetReport().GetFollowed()),
		cmp.Compare(a.GetReport().GetEngine().GetPosition(), b.GetReport().GetEngine().GetPosition()))
}
