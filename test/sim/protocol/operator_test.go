package protocol

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file is the operator, who does what pair.Advise says. Two invariants apply: that restores service, and no step
// loses an acknowledged write unless it says so. The operator goes on to a later step only if an earlier one is
// impossible, and never from impatience, so advice to wait for what does not happen ends as a failure of progress.

// advise returns the leader's advice.
func (w *world) advise() []pair.Advice {
	var facts protocol.AdviceFacts
	for _, m := range w.record.Hosts() {
		if _, drained := campaign.Drained(w.fleet.all)[m.Host]; drained {
			facts.Drained = append(facts.Drained, string(m.Host))
		}
	}
	return pair.Advise(w.record, w.leader.watch, w.witnessNow(), facts)
}

// checkAdvice applies at any moment, also amid faults: a pair that is not known to accept writes has a step, and no
// request that may lose writes comes first, unless each choice does.
func (w *world) checkAdvice() {
	if w.leader == nil || w.leader.frozen || w.record.Stage != pair.StageReady {
		return
	}
	steps := w.advise()
	switch serves := w.leader.watch.Host(&w.record, w.record.Primary, w.witnessNow()).Serves(); {
	case !serves && (len(steps) == 0 || steps[0].Routine):
		w.violate("advice: an outage has no step: %s", w.summary())
	case len(steps) > 0 && steps[0].Request != nil && !steps[0].Lossless && steps[0].Code != protocol.AdviseRecloneKeeper:
		w.violate("advice: the first step may lose writes: %+v", steps[0].AdviceStep)
	}
}

// followAdvice takes the first step that is possible, or every routine one.
func (s *schedule) followAdvice(w *world) {
	if w.leader == nil || w.leader.frozen {
		return
	}
	s.addForgottenPrimary(w)
	steps := w.advise()
	isEitherWay := func(a pair.Advice) bool {
		return a.Code == protocol.AdviseContinueUpgrade || a.Code == protocol.AdviseRecloneKeeper
	}
	if len(steps) > 1 && isEitherWay(steps[0]) && s.r.IntN(2) == 0 {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		w.logf("advice: %+v", step.AdviceStep)
		if !s.takeStep(w, step) {
			continue
		}
		if s.counts["advice "+string(step.Code)]++; !step.Routine {
			return
		}
	}
}

// takeStep reports whether the step is possible.
func (s *schedule) takeStep(w *world, step pair.Advice) bool {
	h := w.hosts[step.Host]
	switch step.Kind {
	case protocol.AdviceWait:
	case protocol.AdviceBringBack:
		if step.Code == protocol.AdviseBringBackDisks && h.alive || s.isKeptOff(h.agent) {
			return false // a revert cannot be undone
		}
		s.revive(h.agent)
	case protocol.AdviceFix:
		return s.fix(w, h, step)
	case protocol.AdviceRequest:
		s.checkStatedLoss(w, step, func() { s.request(w, h, step) })
	}
	return true
}

// fix reports whether the fault can be removed. All faults but lost and foreign data have ended, and pass by themselves.
func (s *schedule) fix(w *world, h *host, step pair.Advice) bool {
	switch step.Code {
	case protocol.AdviseCheckAdoption:
		return s.followAdoptionVerdict(w)
	case protocol.AdviseFixError:
		if p := w.primary(); p.db.isOpen() && h.db.isForeign(p.db) && h.mayHaveOtherVersion() {
			s.checkStatedLoss(w, step, func() { h.wipe(); h.restart() })
		}
	case protocol.AdviseFixDatabase, protocol.AdviseFixStart, protocol.AdviseFixStartAlone, protocol.AdviseFixPromotion, protocol.AdviseFixBetterMirror:
		return !h.lacksData()
	case protocol.AdviseCheckDisk, protocol.AdviseCheckPromotion, protocol.AdviseFixBestCopy, protocol.AdviseFixReclone:
		return false
	default:
	}
	return true
}

// mayHaveOtherVersion reports whether the host's data may be from before an upgrade, or from one that was undone.
func (h *host) mayHaveOtherVersion() bool {
	w := h.w
	primaryIsOlder := w.primary().missedUpgrade || w.record.IsOutdated(w.record.Primary)
	return w.reverted || w.group > 0 || h.missedUpgrade || primaryIsOlder
}

// request sends a step's request, and accepts a loss that the ledger cannot tell from a command.
func (s *schedule) request(w *world, h *host, step pair.Advice) {
	switch step.Code {
	case protocol.AdviseAdoptWithoutFile, protocol.AdviseAdoptWithoutHost:
		w.reverted = true // the files that are left may name a primary with older data
	case protocol.AdviseRecloneKeeper:
		w.acceptLoss(slices.DeleteFunc(w.missingWrites(w.primary().db), func(id int) bool { return !h.db.hasWrite(id) }))
	default:
	}
	s.submitRequest(w, step.Request)
}

// checkStatedLoss takes a step. If that is said to lose nothing, no write may be given up or lose its last copy.
func (s *schedule) checkStatedLoss(w *world, step pair.Advice, take func()) {
	countLost := func() int {
		missing := w.missingWrites(w.primary().db)
		for _, h := range w.parts {
			missing = slices.DeleteFunc(missing, h.db.hasWrite)
		}
		return len(missing) + len(w.forgiven)
	}
	before, running := countLost(), w.record.Procedure != nil
	if take(); !step.Lossless {
		return
	}
	if !running || step.Code == protocol.AdviseContinueUpgrade || step.Code == protocol.AdviseRollBackUpgrade {
		s.runUntil(10*time.Second, func() bool { return w.record.Procedure == nil })
	}
	if lost := countLost() - before; lost > 0 {
		w.violate("advice: %s is said to lose nothing, and has lost %d acknowledged writes", step.Code, lost)
	}
}

// followAdoptionVerdict does what a failed check of an adoption says, and reports whether that was anything.
func (s *schedule) followAdoptionVerdict(w *world) bool {
	blocked := pair.Explain(w.record, w.leader.watch, w.witnessNow())[0].Blocked()
	for _, h := range w.parts {
		switch {
		case blocked == nil:
		case blocked.Name == "the data of "+h.name+" can be compared":
			s.keepOff(h.agent, func() bool { return w.record.Stage == pair.StageRestored })
			return true
		case blocked.Name == "the primary is a member of the pair" && h.isNamedPrimary():
			s.submitRequest(w, w.replicaRequest(h.name, false, 0))
			return true
		case blocked.Name == h.name+" has not taken over" && (!h.known || s.isKeptOff(h.agent)):
			w.reverted = true
			s.submitRequest(w, pair.WaiveEpochFileRequest{Host: h.id()})
			return true
		}
	}
	return false
}

// isNamedPrimary reports whether an epoch file from after the backup names this host, which the record lacks.
func (h *host) isNamedPrimary() bool {
	_, listed := h.w.record.Host(h.id())
	namesHost := func(o *host) bool { return o.knowsLaterEpoch() && o.file.Primary == h.name }
	return !listed && slices.ContainsFunc(h.w.parts, namesHost)
}

// addForgottenPrimary follows docs/guides/recovery.md for a primary that joined after the backup and has lost its epoch
// file. No advice can name it, because only the operator knows of it.
func (s *schedule) addForgottenPrimary(w *world) {
	for _, h := range w.parts {
		_, listed := w.record.Host(h.id())
		if w.record.Stage != pair.StageRestored || h.known || listed || !h.db.primary {
			continue
		}
		if !slices.ContainsFunc(w.parts, (*host).knowsLaterEpoch) {
			h.db.kill()
			w.acceptLoss(slices.DeleteFunc(w.missingWrites(w.primary().db), w.isOnListedHost))
		}
		s.submitRequest(w, w.replicaRequest(h.name, false, 0)) // naming it in pair adopt would state that it is off
	}
}

// loseHostsForGood switches hosts off that no operator can bring back. The advice must then restore the writes of every
// pair that has a copy left.
func (s *schedule) loseHostsForGood() {
	if s.recoverAll(); len(s.faults)+len(s.stalls) > 0 {
		return
	}
	w, forever := s.pairs[0], func() bool { return true }
	primary, mirror := w.primary(), w.hosts[string(w.record.Mirror)]
	s.target = w
	pick(s.r, askMode, askReclone, askDrill, askUpgrade, askExchange, askRestart)(s, s.r)
	s.run(s.upTo(3 * time.Second))
	order := pick(s.r, []*host{primary}, []*host{mirror}, []*host{mirror, primary}, []*host{primary, mirror})
	for i, h := range order {
		if i+1 < len(order) && s.r.IntN(2) == 0 {
			h.powerOff() // it returns too late
		} else {
			s.keepOff(h.agent, forever)
		}
		s.run(s.upTo(10 * time.Second))
	}
	from := s.now
	isDone := func(w *world) bool {
		return !w.hasUsableCopy(s) || len(w.acked) > 0 && w.acked[len(w.acked)-1].at > from
	}
	s.assistUntil(5*time.Minute, func() bool {
		return !slices.ContainsFunc(s.pairs, func(w *world) bool { return !isDone(w) })
	})
	for _, w := range s.pairs {
		if !isDone(w) {
			w.stall("advice does not restore writes", "%s; %+v", w.summary(), w.advise())
		}
	}
}

// hasUsableCopy reports whether a host is left whose data could accept writes.
func (w *world) hasUsableCopy(s *schedule) bool {
	return slices.ContainsFunc(w.record.Hosts(), func(m pair.Member) bool {
		h := w.hosts[string(m.Host)]
		c, _ := w.record.Replicas.Find(m.Host)
		return !s.isKeptOff(h.agent) && h.db.data && c.Delay == 0 && (h == w.primary() || !w.record.IsOutdated(m.Host))
	})
}

// TestAdviceAfterLosses requires each of the decisions that the loss of hosts can leave to an operator.
func TestAdviceAfterLosses(t *testing.T) {
	explore(t, *seeds/5, "advice consider_promotion", "advice end_strict", "advice replace_mirror", "advice resume")
}
