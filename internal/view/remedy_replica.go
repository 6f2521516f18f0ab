package view

import (
	"cmp"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// waitingSteps lists the ways to end the wait of a strict pair's commits.
func waitingSteps(p *witnessv1.Pair) []NextStep {
	steps := append(exchangeSteps(p), NextStep{Command: pairCommand(p, "set", "--strict=false"),
		Text: "commit without a synchronous standby, so that new commits may exist only on " + p.GetPrimary() +
			" (set --strict again later)"})
	if findHost(p, p.GetMirror()).GetFresh() && IsCloneBlocked(p) {
		return steps
	}
	first := mirrorSteps(p)
	if first == nil {
		first = []NextStep{waitStep(p, "wait until "+p.GetMirror()+" has caught up")}
	}
	return append(first, steps...)
}

// IsCloneBlocked reports whether the waiting commits of a strict pair keep a clone from finishing.
func IsCloneBlocked(p *witnessv1.Pair) bool {
	return CommitsWait(p) && slices.ContainsFunc(currentWarnings(p.GetHosts()), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "clone_blocked"
	})
}

// exchangeSteps names a replica that could replace a mirror that does not replicate, or returns nil.
func exchangeSteps(p *witnessv1.Pair) []NextStep {
	if isReplicating(findHost(p, p.GetMirror())) || !findHost(p, p.GetPrimary()).GetFresh() {
		return nil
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
		return nil
	case remote:
		cost = ", so that commits cross sites"
	}
	return []NextStep{{Text: "make " + host + " the mirror now" + cost,
		Command: pairCommand(p, "replace-mirror", "--host", host)}}
}

// dryRunStep previews the promotion of the best standby, and names the copy with the most data.
func dryRunStep(p *witnessv1.Pair, best, when string) NextStep {
	text := when + ", see what promoting " + best + " would lose; this dry run changes nothing"
	c := findCopy(p, best)
	switch rival := cmp.Or(c.GetUncertain(), FindUnknownEnd(p, best)); {
	case c == nil:
	case c.GetBehind() != "":
		text += "; " + c.GetBehind() + " has more data, but cannot be promoted now"
	case rival != "":
		text += "; " + rival + " may have more data"
	case len(p.GetReplicas()) > 0:
		text += "; of the reachable standbys, " + best + " has the most data"
	}
	return NextStep{Text: text, Command: pairCommand(p, "failover", "--to", best, "--dry-run")}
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
