package view

import (
	"fmt"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// plannedExposure explains why a pair is deliberately exposed and until when, or returns "" if it is not.
func plannedExposure(p *witnessv1.Pair) string {
	primary := findHost(p, p.GetPrimary())
	if p.GetAsOf().GetStale() || !primary.GetFresh() || !primary.GetReport().GetMirrorOptional() {
		return ""
	}
	for _, d := range p.GetDrained() {
		if d.GetHost() != p.GetMirror() {
			continue
		}
		text := d.GetHost() + " is drained" + drainedBy(d) + ": commits do not wait for it; no failover until host undrain"
		if until := d.GetCommitsReleasedUntil(); until != nil {
			left := until.AsTime().Sub(p.GetAsOf().GetAt().AsTime())
			text += fmt.Sprintf(", or for another %d min", max(1, left.Round(time.Minute)/time.Minute))
		}
		if m := findHost(p, p.GetMirror()); !m.GetFresh() || !m.GetReport().GetEngine().GetFollowing() {
			text += "; " + exposureCause(p)
		}
		return text
	}
	if !findHost(p, p.GetMirror()).GetReport().GetShuttingDown() {
		return "" // it has just been undrained, and the primary has not reported since
	}
	return p.GetMirror() + " is shutting down: commits do not wait for it; no failover until it is back"
}

// drainCost describes how a successful drain affects the pairs whose mirrors are on the drained hosts.
func drainCost(pairs []*witnessv1.Pair) (text string) {
	var released, waiting, synchronous []string
	for _, p := range pairs {
		releases := slices.ContainsFunc(p.GetDrained(), func(d *witnessv1.HostDrain) bool {
			return d.GetHost() == p.GetMirror() && d.GetCommitsReleasedUntil() != nil
		})
		switch report := findHost(p, p.GetPrimary()).GetReport(); {
		case releases && report.GetMirrorOptional():
			released = append(released, p.GetName())
		case !releases && report.GetReadsMirrorDrained():
			synchronous = append(synchronous, p.GetName())
		default:
			waiting = append(waiting, p.GetName())
		}
	}
	if len(released) > 0 {
		text = fmt.Sprintf("; commits of %s no longer wait for it: no failover until you undrain it, or for one hour",
			countOf(len(released), "pair"))
	}
	if len(synchronous) > 0 {
		text += fmt.Sprintf("; while it is down, %s cannot fail over; a hard power-off may stall commits for the mirror "+
			"timeout, unless you drain with --release-commits", joinLimited(synchronous, maxListed))
	}
	if len(waiting) > 0 {
		text += fmt.Sprintf("; while it is down, %s cannot fail over, and commits may wait for the mirror timeout",
			joinLimited(waiting, maxListed))
	}
	return text
}

func hasReplicaOn(p *witnessv1.Pair, hosts []string) bool {
	return slices.ContainsFunc(p.GetReplicas(), func(replica *witnessv1.ReplicaState) bool {
		return slices.Contains(hosts, ReplicaHost(replica))
	})
}

// replicaDrainCost describes how a successful drain affects the pairs that have replicas on the drained hosts.
func replicaDrainCost(hosts []string, pairs []*witnessv1.Pair) string {
	var names []string
	for _, p := range pairs {
		if hasReplicaOn(p, hosts) {
			names = append(names, p.GetName())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; replicas of " + joinLimited(names, maxListed) + " there will disconnect their readers, and are not used " +
		"as spares until you undrain it"
}
