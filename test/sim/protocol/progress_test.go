package protocol

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file has the rules of progress. The rules of safety are in ledger_test.go and invariants_test.go.

// progressFailure means that no data is at risk, but a pair lacks service or protection that it should have.
type progressFailure struct {
	reason string // the same for each occurrence; see reduce
	detail string
}

func (w *world) stall(reason, format string, args ...any) {
	w.stalls = append(w.stalls, progressFailure{reason, w.logPrefix() + fmt.Sprintf(format, args...)})
	w.logf("NO PROGRESS %v", w.stalls[len(w.stalls)-1])
	for _, h := range w.parts {
		w.logf("%s has %d writes of system %s, and reports %q", h.name, len(h.db.log), h.db.system, h.report().Complaint)
	}
}

// yieldSeconds is how long planned work may take to get out of the way, beyond the lease that detects a fault.
const yieldSeconds = 10

// watchPriority checks each second that whatever restores service or protection does not wait for planned work.
func (w *world) watchPriority(before string, seconds int) {
	w.checkAdvice()
	blocked := w.blockedRepair()
	if seconds++; blocked == "" || blocked != before {
		seconds = 0
	}
	wait := w.record.LongestLease
	if d := w.record.Drill; blocked == "drill blocks spare" && d.Degree == pair.DegreePlug {
		wait = w.record.Silence() // as the table declares
	}
	if seconds == yieldSeconds+int(wait.Seconds()) {
		w.stall(blocked, "for %d s, at %s; %s", seconds, w.currentStep(), w.summary())
	}
	w.after(time.Second, func() { w.watchPriority(blocked, seconds) })
}

// blockedRepair names a repair that the leader would begin now, by itself or on request, if it were not for planned
// work. It asks the production code twice, with and without that work, and so knows nothing of who yields to whom.
func (w *world) blockedRepair() string {
	free, work := withoutPlannedWork(w.record)
	if work == "" || w.leader == nil || w.leader.frozen {
		return ""
	}
	if repair := w.proposedRepair(free, pair.Tick{}); repair != "" && w.proposedRepair(w.record, pair.Tick{}) == "" {
		return work + " blocks " + repair
	}
	var requests []pair.AdminRequest
	if !w.primary().alive && !w.primary().db.running {
		requests = append(requests, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: free.Primary})
	}
	if m := w.hosts[string(free.Mirror)]; !m.alive && !m.db.running {
		for _, c := range free.Replicas.All() {
			requests = append(requests, promotionRequest(c.Host, free.Primary, free.Mirror))
			if p := w.record.Procedure; p == nil || p.Target != c.Host { // the table declares that a busy replica must finish
				requests = append(requests, pair.ExchangeRequest{Host: c.Host})
			}
		}
	}
	for _, req := range requests {
		call := pair.AdminCall{Request: req}
		if repair := w.proposedRepair(free, call); repair != "" && w.proposedRepair(w.record, call) == "" {
			return work + " blocks " + repair
		}
	}
	return ""
}

// withoutPlannedWork also returns the name of what it has removed. A promotion is no longer optional once it has begun.
func withoutPlannedWork(r pair.Record) (_ pair.Record, work string) {
	planned := []pair.ProcedureKind{
		pair.KindSwitchover, pair.KindRestart, pair.KindExchange, pair.KindReclone, pair.KindUpgrade,
	}
	if r.Former != nil {
		r.Former, work = nil, "configure"
	}
	if r.Drill != nil {
		r.Drill, work = nil, "drill"
	}
	if p := r.Procedure; p != nil && p.Step != pair.StepPromote && slices.Contains(planned, p.Kind) {
		r.Procedure, work = nil, p.Kind.String()
		// The table declares that a spare cannot step in during its own restart or reclone. Any other spare must.
		replicas := slices.Clone(r.Replicas.All())
		for i, c := range replicas {
			if c.Host == p.Target && r.MayReplaceMirror(c) && (p.Kind == pair.KindRestart || p.Kind == pair.KindReclone) {
				replicas[i].Spare = false
			}
		}
		r.Replicas = pair.NewReplicas(replicas)
	}
	return r, work
}

// proposedRepair names the change of roles with which the leader would answer an event, or returns "".
func (w *world) proposedRepair(r pair.Record, ev pair.Event) string {
	watch, acts := pair.Step(r, w.leader.watch, ev, w.leader.instant())
	for len(acts) > 0 && watch.IsPreempting() && !w.leader.watch.IsPreempting() {
		i := slices.IndexFunc(acts, func(a pair.Action) bool { _, ok := a.(pair.Propose); return ok })
		c := acts[i].(pair.Propose).Command
		after, _, _ := r.Apply(c, c.Term)
		watch, acts = pair.Step(after, watch, pair.Applied{Before: r, Body: c.Body}, w.leader.instant())
		r = after
	}
	for _, a := range acts {
		p, _ := a.(pair.Propose)
		switch b := p.Command.Body.(type) {
		case pair.Promote:
			return "failover"
		case pair.Reinstate:
			return "reinstatement"
		case pair.ExchangeMirror:
			return "spare"
		case pair.StartProcedure:
			return b.Procedure.Kind.String()
		default:
		}
	}
	return ""
}

// recoverAll starts all hosts. With an operator who follows the advice, every campaign and drill must then end, and
// every pair must arm with all of its commits and replicas.
func (s *schedule) recoverAll() {
	first := s.pairs[0]
	allAlive := func() bool {
		for _, a := range s.agents {
			s.revive(a)
		}
		return !slices.ContainsFunc(s.agents, s.isKeptOff)
	}
	// A restored witness records a break glass only once an operator has added the hosts that its backup lacks.
	isRestored := func(w *world) bool { return w.record.Stage == pair.StageRestored }
	hasEnded := s.runUntil(4*time.Minute, allAlive)
	if !hasEnded && slices.ContainsFunc(s.pairs, isRestored) {
		hasEnded = s.assistUntil(recoveryTimeout, allAlive)
	}
	if !hasEnded {
		first.stall("dead end", "what an operator keeps a host off for does not end")
		return
	}
	if first.sites && s.fleet.isIdle() && !s.recoverMembers(first) {
		first.stall("I3", "the members do not recover without their replicas: %s", first.summary())
	}
	s.run(4 * time.Second)
	if !s.assistUntil(30*time.Minute, s.fleet.isIdle) { // a drain keeps pairs exposed while it waits
		first.stall("dead end", "a drill or a campaign does not end: %+v", s.fleet.all)
	}
	s.assistUntil(recoveryTimeout, s.isSettled)
	for _, w := range s.pairs {
		if !w.isSettled() {
			w.stall("dead end", "long after the last fault it does not serve, armed: %s", w.summary())
			return
		}
	}
	s.fleet.undrainAll() // a drained replica is not usable
	if first.sites && !s.assistUntil(2*time.Minute, first.hasRecovered) {
		first.stall("I6", "%s; %s", first.recoveryBlocker(), first.summary())
	}
	s.run(3 * time.Second)
	for _, w := range s.pairs {
		if lost := w.missingWrites(w.primary().db); len(lost) > 0 {
			a := w.firstLost(lost)
			w.violate("G2: %d acknowledged writes are lost, the first by %s at %v", len(lost), a.host, a.at)
		}
	}
}

const recoveryTimeout = 150 * time.Second

// assistUntil is runUntil with an operator.
func (s *schedule) assistUntil(limit time.Duration, ok func() bool) bool {
	for end := s.now + limit; !ok(); s.run(2 * time.Second) {
		if s.now >= end || len(s.faults) > 0 {
			return false
		}
		for _, w := range s.pairs {
			s.followAdvice(w)
		}
		for _, a := range s.agents {
			if len(s.off[a.name]) > 0 { // once its reason to stay off has passed
				s.revive(a)
			}
		}
	}
	return true
}

// recoverMembers checks invariant I3: the two members recover by themselves while no replica can be reached.
func (s *schedule) recoverMembers(w *world) bool {
	s.assistUntil(2*time.Minute, func() bool { return w.record.Procedure == nil })
	defer clear(s.cuts)
	return s.assistUntil(recoveryTimeout, func() bool {
		clear(s.cuts)
		for _, c := range w.record.Replicas.All() {
			s.isolateHosts(string(c.Host))
		}
		return w.isSettled() || w.record.Stage != pair.StageReady || w.membersLackData() ||
			slices.ContainsFunc(s.agents, s.isKeptOff) // for the adoption of another pair
	})
}

// lacksData reports whether the host's data is gone, or older than the pair after a revert.
func (h *host) lacksData() bool { return !h.db.data || h.w.reverted && h.report().LacksMark }

// membersLackData reports whether only replicas are left to take over.
func (w *world) membersLackData() bool {
	return w.primary().lacksData() && w.hosts[string(w.record.Mirror)].lacksData()
}

func (h *host) knowsLaterEpoch() bool {
	return h.known && h.file.Epoch > h.w.record.Epoch
}

func (w *world) isOnListedHost(id int) bool {
	hasWrite := func(m pair.Member) bool { return w.hosts[string(m.Host)].db.hasWrite(id) }
	return slices.ContainsFunc(w.record.Hosts(), hasWrite)
}
