package protocol

import (
	"math/rand/v2"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file has the faults and repairs of allActions.

// burst is a period in which one direction of a link loses most messages.
type burst struct {
	from, to string // empty: any
	percent  int
	until    time.Duration
}

func cutLink(s *schedule, r *rand.Rand) { s.oneWay(s.anyLink(r)) }

func healLink(s *schedule, r *rand.Rand) {
	if s.heal(s.anyLink(r)); r.IntN(4) == 0 {
		s.logf("heal all links")
		clear(s.cuts)
	}
}

func burstOnLink(s *schedule, r *rand.Rand) {
	b := burst{percent: 30 + r.IntN(60), until: s.now + randomMillis(r, 500, 6000)}
	b.from, b.to = s.anyLink(r)
	switch r.IntN(6) {
	case 0:
		b.from = ""
	case 1:
		b.to = ""
	}
	s.logf("lose %d %% from %q to %q until %v", b.percent, b.from, b.to, b.until)
	s.bursts = append(s.bursts, b)
}

// dropsMessage reports whether a message is lost in a burst.
func (s *schedule) dropsMessage(from, to string) bool {
	for _, b := range s.bursts {
		hit := (b.from == "" || b.from == from) && (b.to == "" || b.to == to)
		if hit && s.now < b.until && s.r.IntN(100) < b.percent {
			return true
		}
	}
	return false
}

func isolateAnyHost(s *schedule, r *rand.Rand) {
	s.isolateHost(s.anyAgent(r).name, "", randomMillis(r, 500, 10_000))
}

// isolatePrimary cuts a pair's primary off for about one lease, so that it returns just as the others decide.
// Sometimes it still reaches the mirror or the witness.
func isolatePrimary(s *schedule, r *rand.Rand) {
	p := &s.anyPair(r).record
	s.isolateHost(string(p.Primary), pick(r, "w", string(p.Mirror), "", ""), p.Policy.Lease+randomMillis(r, -700, 1300))
}

// isolateHost cuts all of a host's links except the one to friend.
func (s *schedule) isolateHost(host, friend string, length time.Duration) {
	each := func(do func(x, y string)) {
		for _, other := range append(s.hostNames(), "w") {
			if other != host && other != friend {
				do(host, other)
			}
		}
	}
	each(s.cut)
	s.after(length, func() { each(s.heal) })
}

// isolateMembers cuts both members off for about the site limit, so that they return just as the witness decides.
func isolateMembers(s *schedule, r *rand.Rand) {
	w := s.pairs[0]
	s.isolateHosts(w.memberNames()...)
	s.after(max(siteLimit, w.record.Policy.SiteLimit)+randomMillis(r, -1500, 4000), func() { clear(s.cuts) })
	s.run(randomMillis(r, 0, 15_000))
}

func loseSite(s *schedule, r *rand.Rand) { s.pairs[0].powerOffHosts(pick(r, north, south)...) }

// loseMemberForLong leaves the witness time for whatever it does about a lost host.
func loseMemberForLong(s *schedule, r *rand.Rand) {
	s.anyMember(r).powerOff()
	s.run(randomMillis(r, 10_000, 40_000))
}

// repairAll keeps the pairs from spending most of a schedule broken.
func repairAll(s *schedule, r *rand.Rand) {
	clear(s.cuts)
	for _, a := range s.agents {
		s.revive(a)
	}
	if s.leadership == nil {
		s.electLeader(0)
	}
	for _, w := range s.pairs {
		s.resume(w)
	}
	s.runUntil(8*time.Second, s.isSettled)
	s.run(randomMillis(r, 0, 4000))
}

// withKernelFence returns a fault that leaves the databases to the fence, which must be independent of the agent.
func withKernelFence(do func(*agent)) func(*schedule, *rand.Rand) {
	return func(s *schedule, r *rand.Rand) {
		if a := s.anyAgent(r); a.kernel {
			do(a)
		}
	}
}

// restart restarts a running agent. If the fence depends on the agent, the databases are killed too.
func (a *agent) restart() {
	switch {
	case !a.alive:
		return
	case a.kernel:
		a.killAgent()
	default:
		a.powerOff()
	}
	a.boot()
}

// suspendHost suspends a whole host for a while, as a hypervisor does; its clock keeps running.
func suspendHost(s *schedule, r *rand.Rand) {
	a := s.anyAgent(r)
	hang := func(yes bool) {
		for _, h := range a.parts {
			h.db.hung = yes && h.db.running
		}
	}
	if a.kernel && a.alive {
		a.freeze()
		hang(true)
		s.after(randomMillis(r, 200, 8000), func() { hang(false); a.thaw() })
	}
}

func resetHost(s *schedule, r *rand.Rand) {
	a := s.anyAgent(r)
	a.powerOff()
	s.reviveAfter(a, randomMillis(r, 100, 5000))
}

// rebootHost is an orderly reboot.
func rebootHost(s *schedule, r *rand.Rand) {
	if a := s.anyAgent(r); a.alive && !a.frozen {
		a.shutDown(func() { s.reviveAfter(a, randomMillis(r, 100, 8000)) })
	}
}

func (s *schedule) reviveAfter(a *agent, d time.Duration) {
	start := a.start
	s.after(d, func() {
		if a.start == start {
			s.revive(a)
		}
	})
}

// restartDatabase models a restart from outside the agent. The database comes up read-only.
func restartDatabase(s *schedule, r *rand.Rand) {
	h := s.anyPart(r)
	if !h.db.running {
		return
	}
	pick(r, h.db.kill, h.crash)()
	run := h.db.run
	s.after(randomMillis(r, 5, 3000), func() {
		if h.db.run == run && !h.db.running && h.db.data {
			h.db.run++
			h.db.running = true
		}
	})
}

func electAnother(s *schedule, r *rand.Rand) { s.electLeader(randomMillis(r, 0, 1000)) }

// freezeLeader freezes the leader's node; often another one is elected meanwhile, which it learns late.
func freezeLeader(s *schedule, r *rand.Rand) {
	l := s.leadership
	if l == nil || l.frozen {
		return
	}
	l.frozen = true
	if s.after(randomMillis(r, 50, 5000), l.resume); r.IntN(3) > 0 {
		s.electLeader(randomMillis(r, 250, 1000))
	}
}

func hangDatabase(s *schedule, r *rand.Rand) {
	d := s.anyPart(r).db
	d.hung = d.running
}

func repairDatabase(s *schedule, r *rand.Rand) {
	h := s.anyPart(r)
	h.db.hung, h.db.disk, h.hang, h.slow = false, disk{}, map[lease.Op]bool{}, 1
}

func stallStandby(maxMillis int) func(*schedule, *rand.Rand) {
	return func(s *schedule, r *rand.Rand) { s.anyPart(r).db.stalled = s.now + randomMillis(r, 0, maxMillis) }
}

func (s *schedule) anyOp(r *rand.Rand) lease.Op {
	op := lease.Op(1 + r.IntN(int(lease.OpStop)))
	if s.has(procedures) && r.IntN(3) == 0 {
		op = lease.OpTask
	}
	s.logf("drawn: %v", op)
	return op
}

func failOperation(s *schedule, r *rand.Rand)  { s.anyPart(r).fail[s.anyOp(r)] = 1 + r.IntN(3) }
func hangOperation(s *schedule, r *rand.Rand)  { s.anyPart(r).hang[s.anyOp(r)] = true }
func slowOperations(s *schedule, r *rand.Rand) { s.anyPart(r).slow = float64(2 + r.IntN(20)) }

func wipeStandby(s *schedule, r *rand.Rand) {
	h := s.anyPart(r)
	if p := h.w.primary(); p == h || h.w.record.Stage != pair.StageReady || !p.db.data {
		return // a pair cannot recover from the loss of its last copy
	}
	h.wipe()
}

func (h *host) wipe() {
	h.db.wipe()
	h.w.after(time.Millisecond, func() { h.receive(func() { h.step(lease.EngineExited{Reason: "wiped"}) }) })
}

// loseEpochFiles loses one or all of a host's epoch files, and restarts its agent.
func loseEpochFiles(s *schedule, r *rand.Rand) {
	one := s.anyPart(r)
	for _, h := range pick(r, []*host{one}, one.parts) {
		if !h.hasUnrecordedOverride() { // nothing else knows of that break glass; see docs/known-limits.md
			h.loseFile()
		}
	}
	one.restart()
}

// loseMarks empties the run directory of a host.
func loseMarks(s *schedule, r *rand.Rand) {
	a := s.anyAgent(r)
	for _, h := range a.parts {
		h.mark, h.answered = lease.Mark{}, false
	}
	if r.IntN(2) == 0 {
		a.restart()
	}
}

// revertHost boots a host from the snapshot that prepare has taken.
func revertHost(s *schedule, _ *rand.Rand) {
	for h, name := range s.snapshotPrimaries {
		if p := h.w.hosts[name]; p != nil && p != h && p.file.Primary == name && p.wasReplaced() {
			s.counts["revert skipped"]++
			return // The two could reopen their old epoch; see docs/known-limits.md.
		}
	}
	s.counts["revert"]++
	s.revert()
	for _, h := range s.snapshotOf.parts {
		// An accepted loss voids the marks, and nothing reveals a revert until the new primary's first mark is logged.
		r := &h.w.record
		if r.Stage == pair.StageRestored {
			r = &h.w.unrestored
		}
		if m := r.Marks; h.id() == r.Primary && m.Since > 1 && m.Acknowledged.IsZero() {
			h.w.acceptLoss(h.w.missingWrites(h.db))
		}
	}
	s.revive(s.snapshotOf)
}

func (s *schedule) backUp() {
	s.backup, s.backupCampaigns = nil, s.fleet.all
	for _, w := range s.pairs {
		s.backup = append(s.backup, w.record)
	}
}

// restoreWitness restores the last backup. The new leader may reuse a term that agents have seen.
func restoreWitness(s *schedule, r *rand.Rand) {
	s.restoreAll(s.backup, pair.Term(r.IntN(int(s.term)+1)))
	s.fleet.all, s.fleet.entry = s.backupCampaigns, nil
	s.fleet.endAll(pair.ReasonRestored)
	s.backUp()
}
