package action

import (
	"cmp"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// This file turns the exceptions in docs/known-limits.md into permits.

// setback is an instant at which a host may have lost the commits since to.
type setback struct {
	host   string
	at, to time.Time
	power  bool // MariaDB had them only in memory
}

// findProgress returns up to when a host had every acknowledged commit at an instant, as the witness has stated it. It
// also returns the setback from which the host had yet to catch up.
func (r *Run) findProgress(host string, at time.Time) (has time.Time, open *setback) {
	next := 0
	applySetbacks := func(until time.Time) {
		for ; next < len(r.setbacks) && r.setbacks[next].at.Before(until); next++ {
			if s := &r.setbacks[next]; s.host == host {
				if open = s; s.to.Before(has) {
					has = s.to
				}
			}
		}
	}
	for _, s := range r.listSamples() {
		if !s.answered.Before(at) || s.GetStage() != witnessv1.Stage_STAGE_READY {
			continue
		}
		applySetbacks(s.answered)
		state, replica := s.findHost(host)
		reported := s.asked.Add(-state.GetAge().AsDuration())
		switch {
		case open != nil && (reported.Before(open.at) || replica == nil && !s.GetFailoverReady()):
		case replica.GetLag() != nil:
			has, open = reported.Add(-replica.GetLag().AsDuration()), nil
		case host == s.GetPrimary(), host == s.GetMirror() && s.GetRight() == witnessv1.Right_RIGHT_LEASED:
			has, open = s.asked, nil
		}
	}
	applySetbacks(at)
	return has, open
}

// handover is a change of primary between two samples.
type handover struct{ before, after sample }

func (r *Run) listHandovers() (list []handover) {
	var last sample
	for _, s := range r.listSamples() {
		if s.GetStage() != witnessv1.Stage_STAGE_READY {
			continue
		}
		if last.Pair != nil && s.GetPrimary() != last.GetPrimary() {
			list = append(list, handover{last, s})
		}
		last = s
	}
	return list
}

// permitHandover covers the commits that the new primary was not known to have.
func (r *Run) permitHandover(why string, h handover) check.Permit {
	has, _ := r.findProgress(h.after.GetPrimary(), h.after.asked)
	return check.Permit{Why: why, From: has, Until: h.after.answered, Primary: h.after.GetPrimary()}
}

// agentStartTimeout is how long an agent may take to check its database again after a fault has ended.
const agentStartTimeout = 2 * time.Second

// listAgentOutages returns when a fault has stopped or frozen an agent.
func (r *Run) listAgentOutages() (outages []check.Permit) {
	for _, c := range r.calls {
		if strings.Contains(c.Name, "agent") || c.Name == "freeze" || c.Name == "restart-programs" {
			until := cmp.Or(c.ended, time.Now()).Add(r.Scale(agentStartTimeout))
			outages = append(outages, check.Permit{Why: c.Name, From: c.began, Until: until})
		}
	}
	return outages
}

// listPermits returns the permits of the actions, and those of the pair's settings.
func (r *Run) listPermits() []check.Permit {
	permits := slices.Clone(r.accepted)
	for _, c := range r.calls {
		if c.Loss != nil {
			permits = append(permits, c.Loss(c)...)
		}
		if c.Name == "read-only-disk" { // not a Loss, because it voids no marks
			permits = append(permits, permitFailedSync(c)...)
		}
	}
	for _, h := range r.listHandovers() {
		host := h.after.GetPrimary()
		if FindReplica(h.before.Pair, host) != nil && h.before.GetSiteStandby() != "" {
			permits = append(permits, r.permitHandover("automatic site failover", h))
		}
		_, own := r.findProgress(host, h.after.asked)
		_, other := r.findProgress(h.before.GetPrimary(), h.after.asked)
		if own != nil && own.power && other != nil && other.power {
			has, _ := r.findProgress(h.before.GetPrimary(), time.Now())
			permits = append(permits, check.Permit{
				Why: "both hosts lost power while the standby did not sync", From: own.to, Until: own.at,
				Unstated: has.Before(other.at), // the former primary has never rejoined
			})
		}
	}
	return permits
}

// hasOldClone reports whether a MariaDB clone began under load, before all agents were upgraded.
func (r *Run) hasOldClone() bool {
	if r.Config.Engine != "mariadb" || r.Config.Releases == nil || len(r.calls) == 0 {
		return false
	}
	return slices.ContainsFunc(r.Lab.Pair.AllHosts(), func(h *lab.Host) bool {
		at, cloned := h.LogTime(r.calls[0].began, "clone begins")
		return cloned && !slices.ContainsFunc(r.calls, func(c *Call) bool {
			// A frozen agent keeps its release until it is restarted.
			return c.Name == "rolling-upgrade" && c.wasCalm && !c.returned.IsZero() && c.returned.Before(at)
		})
	})
}

// permitForced covers the promotion that a command has forced, if there was one.
func permitForced(c *Call) []check.Permit {
	for _, h := range c.listHandovers() {
		if !c.wasRefused() && h.after.answered.After(c.began) && h.before.GetEpoch() <= c.Prior.GetEpoch() &&
			h.after.GetPrimary() == c.Host.Name {
			return []check.Permit{c.permitHandover(c.Text, h)}
		}
	}
	return nil
}

// rollbackSpan covers a primary's last group commits. InnoDB syncs each one only with the next.
const rollbackSpan = 500 * time.Millisecond

// permitRollback covers the last commits of the former MariaDB primary, which its rejoin may have rolled back. It is
// for an operator who accepts that copy, after the new primary has lost those commits before the pair was ready again.
func (r *Run) permitRollback(host string, commits []lab.Answer) []check.Permit {
	handovers := r.listHandovers()
	if len(handovers) == 0 {
		return nil
	}
	h, last := handovers[len(handovers)-1], time.Time{}
	for _, a := range commits {
		if a.Host == host && a.At.After(last) {
			last = a.At
		}
	}
	caughtUp := slices.ContainsFunc(r.listSamples(), func(s sample) bool {
		return s.asked.After(h.after.asked) && s.GetFailoverReady()
	})
	lost := slices.ContainsFunc(r.setbacks, func(s setback) bool { // A promotion syncs, so a power loss is no excuse.
		return s.host == h.after.GetPrimary() && !s.power && s.to.Before(last) && s.at.After(last)
	})
	planned := h.after.GetCost().GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER // only a crash rolls back
	if h.before.GetPrimary() != host || planned || caughtUp || !lost {
		return nil
	}
	return []check.Permit{{Why: "accepted a rolled-back copy", From: last.Add(-rollbackSpan), Until: last}}
}

// permitBreakGlass covers what the lost host may have acknowledged alone. An armed pair loses nothing.
func permitBreakGlass(c *Call) []check.Permit {
	if c.wasGlassRefused() {
		return nil
	}
	has, setback := c.findProgress(c.Host.Name, c.returned)
	if c.wasCalm && setback == nil {
		return nil
	}
	return c.permitCommits(has, c.returned, func(a lab.Answer) bool { return a.Host != c.Host.Name })
}

// permitFailedSync covers the commits that an exposed primary was syncing when its file system failed. If ext4 aborts
// its journal during an fdatasync, the call can return success for data that is lost.
func permitFailedSync(c *Call) []check.Permit {
	if !c.hitExposedPrimary() {
		return nil
	}
	return c.permitCommits(c.began, c.returned, func(a lab.Answer) bool { return a.Host == c.Host.Name })
}

// hitExposedPrimary reports whether the call's host was an exposed primary in the last sample before the call, or in
// one taken during it.
func (c *Call) hitExposedPrimary() (exposed bool) {
	for _, s := range c.listSamples() {
		alone := s.GetRight() == witnessv1.Right_RIGHT_SOLE && s.GetPrimary() == c.Host.Name && !s.GetPolicy().GetStrict()
		switch {
		case s.answered.Before(c.began):
			exposed = alone
		case s.asked.Before(c.returned):
			exposed = exposed || alone
		}
	}
	return exposed
}

// permitCommits covers the matching commits of a period, whose loss the product cannot measure.
func (c *Call) permitCommits(from, until time.Time, matches func(lab.Answer) bool) []check.Permit {
	list := slices.DeleteFunc(c.ListCommits(), func(a lab.Answer) bool {
		return a.At.Before(from) || a.Sent.After(until) || !matches(a)
	})
	if len(list) == 0 {
		return nil
	}
	return []check.Permit{{Why: c.Text, From: list[0].At, Until: list[len(list)-1].At, Unstated: true}}
}

// reversion is what is known about a revert.
type reversion struct {
	snapshot *Call
	rows     map[string]map[int64]bool // what the other hosts showed just afterwards
}

// permitRevert covers the commits of which the reverted disk had the only copy. If the host could get no mark and has
// opened, both hosts have commits of their own, and one set is given up.
func permitRevert(c *Call) []check.Permit {
	from, until := c.reverted.snapshot.began, cmp.Or(c.settled, time.Now())
	if opened := c.findCommit(c.Host, c.returned); !opened.IsZero() && opened.Before(until) &&
		!c.hasCaughtUp(c.findCommit(nil, c.returned), opened) && !c.hasMark(opened) {
		why := c.Text + " without a mark"
		return []check.Permit{
			{Why: why, From: from, Until: until, Unstated: true},
			{Why: why, From: c.returned, Until: until, StaleReads: true},
		}
	}
	var copies []map[int64]bool
	for _, h := range without(c.Lab.Pair.AllHosts(), c.Host) {
		state, replica := sample{Pair: c.Prior}.findHost(h.Name)
		if state == nil || replica.GetReplica().GetDelay().AsDuration() > 0 || // it cannot be promoted
			slices.ContainsFunc(c.setbacks, func(s setback) bool {
				return s.host == h.Name && s.at.After(c.began) && s.at.Before(until)
			}) {
			continue
		}
		if has, _ := c.findProgress(h.Name, c.returned); has.After(from) {
			from = has
		}
		copies = append(copies, c.reverted.rows[h.Name])
	}
	return c.permitCommits(from, c.returned, func(a lab.Answer) bool {
		return !slices.ContainsFunc(copies, func(rows map[int64]bool) bool { return rows[a.Row] })
	})
}

// hasCaughtUp reports whether the host had replicated the pair's first commit after the revert before it opened. A
// ready pair alone does not prove that, because the witness may not have noticed the revert.
func (c *Call) hasCaughtUp(firstCommit, opened time.Time) bool {
	has, _ := c.findProgress(c.Host.Name, opened)
	return has.After(firstCommit)
}

// markDelay is how long a mark takes to reach the Raft log.
const markDelay = 6500 * time.Millisecond

// hasMark reports whether the witness had logged a commit after the snapshot, and could tell the host before it opened.
func (c *Call) hasMark(opened time.Time) bool {
	first := c.findCommit(nil, c.reverted.snapshot.returned)
	logged := first.Add(markDelay)
	if first.IsZero() || logged.After(c.began) || c.Config.Releases != nil ||
		c.heldFor(logged, func(p *witnessv1.Pair) bool {
			primary, _ := sample{Pair: p}.findHost(p.GetPrimary())
			return primary.GetFresh()
		}) < markDelay {
		return false
	}
	return !c.mayLackWitness(opened) && !slices.ContainsFunc(c.calls, func(other *Call) bool {
		voids := other != c && other.Loss != nil && !other.wasRefused() || other.Name == "restore"
		return voids && other.began.Before(opened) && other.ended.After(first)
	})
}

// mayLackWitness reports whether, between the host's boot and its opening, faults may have cut it off from the witness
// or removed the leader or the quorum.
func (c *Call) mayLackWitness(opened time.Time) bool {
	down := map[string]bool{}
	for _, other := range c.calls {
		if !other.began.Before(opened) || !other.ended.Add(stablePeriod).After(c.ended) {
			continue
		}
		peer := map[string]string{"primary": other.Prior.GetPrimary(), "mirror": other.Prior.GetMirror()}[other.Arg]
		switch {
		case other.cutsLinks && (peer != "" || other.Arg == "replicas"): // the other end has no node
			if len(other.Nodes) > 0 && (peer == "" || peer == c.Host.Name) {
				return true
			}
		case other.cutsLinks && slices.Contains(other.Hosts, c.Host), other.Name == "rolling-upgrade":
			return true
		default:
			for _, n := range other.Nodes {
				if down[n.ID] = true; other.mayHaveLed(n, opened) {
					return true
				}
			}
		}
	}
	return len(down) > 1 // of three
}

// mayHaveLed reports whether a node was seen as the leader when the call began, or from then until an instant.
func (c *Call) mayHaveLed(n *lab.Node, until time.Time) bool {
	return c.Prior.GetAsOf().GetLeader() == n.ID || slices.ContainsFunc(c.listSamples(), func(s sample) bool {
		return s.answered.After(c.began) && s.asked.Before(until) && s.GetAsOf().GetLeader() == n.ID
	})
}
