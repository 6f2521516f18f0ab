package view

import (
	"cmp"
	"fmt"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// waitingRemedy lists the ways to end the wait of a strict pair's commits.
func waitingRemedy(p *witnessv1.Pair) string {
	others := joinAlternatives(exchangeRemedy(p),
		"commit without a synchronous standby: witnessctl pair set "+p.GetName()+" --strict=false")
	m := findHost(p, p.GetMirror())
	switch rejoins := m.GetFresh() && m.GetReport().GetEngine().GetStep() != ""; {
	case rejoins && IsCloneBlocked(p):
		return others
	case rejoins, isReplicating(m):
		return "wait until " + p.GetMirror() + " has caught up; or " + others
	}
	return "bring " + p.GetMirror() + " back; or " + others
}

// joinAlternatives joins two remedies, either of which may be empty.
func joinAlternatives(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "; or " + b
}

// IsCloneBlocked reports whether the waiting commits of a strict pair keep a clone from finishing.
func IsCloneBlocked(p *witnessv1.Pair) bool {
	return CommitsWait(p) && slices.ContainsFunc(currentWarnings(p.GetHosts()), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "clone_blocked"
	})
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
	return fmt.Sprintf("make %[1]s the mirror now%[2]s: witnessctl pair replace-mirror %[3]s --host %[1]s", host, cost,
		p.GetName())
}

// lostSiteRemedy is for a pair whose primary and mirror are both unreachable. It returns "" for any other, and if no
// replica can help.
func lostSiteRemedy(p *witnessv1.Pair) string {
	primary := findHost(p, p.GetPrimary())
	if primary.GetFresh() || findHost(p, p.GetMirror()).GetFresh() || awaitedProcedure(p) != nil {
		return ""
	}
	best := bestStandby(p)
	if len(p.GetCopies()) == 0 && len(p.GetReplicas()) > 0 {
		best = "REPLICA" // a node of an earlier release sends no ranking
	}
	switch {
	case best == "", hostReachingPrimary(p) != "":
		return ""
	case p.GetSiteFailoverReady():
		return fmt.Sprintf("wait: %s takes over automatically about %v after its last contact with %s",
			p.GetSiteStandby(), siteLimit(p), p.GetPrimary())
	}
	return fmt.Sprintf("bring %s or %s back; or, if both are off, %s", p.GetPrimary(), p.GetMirror(),
		dryRunAdvice(p, best))
}

// betterReplicaRemedy leads to a dry run unless the mirror is the best copy for a forced failover; else it is "".
func betterReplicaRemedy(p *witnessv1.Pair) string {
	best := bestStandby(p)
	if c := findCopy(p, best); c == nil || best == p.GetMirror() && c.GetBehind() == "" && c.GetUncertain() == "" {
		return ""
	}
	return fmt.Sprintf("bring %s back; or, if it is off, %s", p.GetPrimary(), dryRunAdvice(p, best))
}

func dryRunAdvice(p *witnessv1.Pair, host string) string {
	return fmt.Sprintf("see what promoting %[1]s would lose: witnessctl pair failover %[2]s --to %[1]s --dry-run",
		host, p.GetName())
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
