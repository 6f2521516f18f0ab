package protocol

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// schedule is a world with several pairs on a few hosts, and what happens to it, all of it drawn from a seed.
type schedule struct {
	*env
	r        *rand.Rand // for decisions during the run; the plan is drawn in advance
	features feature
	plan     []move
	ending   ending

	target            *world // of an aimed move
	bursts            []burst
	backup            []pair.Record
	backupCampaigns   []campaign.Campaign
	snapshotOf        *agent
	snapshotPrimaries map[*host]string // in the epoch files of the snapshot
	revert            func()
	off               map[string][]func() bool // see keepOff
}

// play runs the plan and the ending. It stops at a violation of safety, but not at a failure of progress.
func (s *schedule) play() {
	defer func() {
		if p := recover(); p != nil {
			s.pairs[0].violate("panic: %v\n%s", p, debug.Stack())
		}
	}()
	s.prepare()
	for _, m := range s.plan {
		if m.run != nil {
			s.aim(m.aim)
			s.logf("*** %s", m.name)
			m.run(s, rand.New(rand.NewPCG(m.seed, 3)))
			s.target = nil
		}
		if s.run(m.wait); len(s.faults) > 0 {
			return
		}
	}
	s.endTransientFaults()
	switch s.ending {
	case recovery:
		s.recoverAll()
	case prediction:
		s.predictAndLose()
	case safeDrain:
		s.drainAndLose()
	case operationLoss:
		s.loseDuringOperations()
	case lossForGood:
		s.loseHostsForGood()
	}
}

// prepare forms the pairs on a reliable network.
func (s *schedule) prepare() {
	irregular := s.chance
	s.delay, s.double, s.drop, s.stray = nil, nil, nil, nil
	s.startAll()
	s.runUntil(20*time.Second, s.isSettled)
	if w := s.pairs[0]; w.sites {
		for _, name := range []string{"c", "s", "t"} {
			s.run(time.Second)
			s.drawRole(w.hosts[name], s.r)
		}
		s.runUntil(20*time.Second, w.hasRecovered)
		s.run(time.Second)
		changeProtection(s, s.r)
		s.runUntil(20*time.Second, w.hasRecovered)
	}
	if s.has(reverts) {
		s.snapshotOf = s.anyMember(s.r).agent
		s.revert, s.snapshotPrimaries = s.snapshotOf.snapshotDisks(), map[*host]string{}
		for _, h := range s.snapshotOf.parts {
			s.snapshotPrimaries[h] = h.file.Primary
		}
		s.run(10*time.Second + s.reportInterval) // a revert by less than the lag of the marks is not detected
	}
	s.chance = irregular
	s.backUp()
	for _, w := range s.pairs {
		w.watchPriority("", 0)
	}
}

// aim runs until the nth step of an operation has begun, or until no further step follows.
func (s *schedule) aim(n int) {
	isBusy := func(w *world) bool { return w.currentStep() != "" }
	if n == 0 || !s.runUntil(time.Second, func() bool { return slices.ContainsFunc(s.pairs, isBusy) }) {
		return
	}
	w := s.pairs[slices.IndexFunc(s.pairs, isBusy)]
	for n > 1 && w.awaitNextStep() {
		n--
	}
	if s.target = w; isBusy(w) {
		s.counts["fault at "+w.currentStep()]++
	}
}

// awaitNextStep runs until the current step of an operation has ended, and reports whether one did.
func (w *world) awaitNextStep() bool {
	step := w.currentStep()
	return step != "" && w.runUntil(15*time.Second, func() bool { return w.currentStep() != step })
}

// currentStep names the step of the running procedure or drill, or returns "".
func (w *world) currentStep() string {
	if p := w.record.Procedure; p != nil {
		return p.Kind.String() + "/" + p.Step.String()
	}
	if d := w.record.Drill; d != nil {
		return "drill/" + d.Step.String()
	}
	return ""
}

func (s *schedule) isSettled() bool {
	return !slices.ContainsFunc(s.pairs, func(w *world) bool { return !w.isSettled() })
}

// isSettled reports whether the pair serves and is armed, with nothing under way.
func (w *world) isSettled() bool {
	return w.record.Armed() && w.record.Procedure == nil && w.primary().db.isOpen()
}

func (w *world) hasRecovered() bool { return w.recoveryBlocker() == "" }

// endTransientFaults ends all faults of links, nodes and engines. Hosts that are lost stay so.
func (s *schedule) endTransientFaults() {
	s.logf("*** all faults end")
	s.cuts, s.bursts = map[string]bool{}, nil
	s.delay, s.double, s.drop, s.stray = nil, nil, nil, nil
	if s.leadership != nil && s.leadership.frozen {
		s.leadership.resume()
	}
	if s.leadership == nil {
		s.electLeader(time.Second)
	}
	for _, a := range s.agents {
		a.thaw()
	}
	for _, w := range s.pairs {
		w.fences = nil
		for _, h := range w.parts {
			h.fail, h.hang, h.slow, h.late = map[lease.Op]int{}, map[lease.Op]bool{}, 1, nil
			h.db.hung, h.db.stalled, h.db.disk = false, 0, disk{}
		}
	}
}

// waitForReports outlasts an election, and the two thirds of the longest lease after which a report is overdue.
func (s *schedule) waitForReports() {
	s.run(9*time.Second + s.reportInterval + randomMillis(s.r, 0, 20_000))
}

func (w *world) summary() string {
	r := w.record
	return fmt.Sprintf("epoch %d of %s, mirror %s, %v, %v, %v", r.Epoch, r.Primary, r.Mirror, r.Stage, r.Right, r.Mode)
}
