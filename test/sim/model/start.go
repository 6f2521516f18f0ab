package main

import (
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// startState returns the named start state, which it reaches by simulating the pair.
func startState(name string) *state {
	s := newState()
	if name == "forming" {
		return s
	}
	s.runSteps(20)
	name, hasSnapshots := strings.CutPrefix(name, snapshotPrefix)
	if hasSnapshots {
		s.takeSnapshots()
	}
	s.backup = s.record
	switch name {
	case "armed":
	case "isolated":
		s.cuts = aToWitness | witnessToA | aToB | bToA
	case "witness-cut":
		s.cuts = aToWitness | witnessToA
	case "mirror-cut":
		s.cuts = aToB | bToA
	case "witness-lost":
		s.leader, s.stale = nil, nil
	case "cloned-primary":
		s.bootClone(a)
	case "cloned-mirror":
		s.bootClone(b)
	case "old-primary":
		s.revertDisks(a)
	case "old-mirror":
		s.revertDisks(b)
	case "primary-overridden":
		s.loseAllAndBreakGlass(a)
	case "mirror-overridden":
		s.loseAllAndBreakGlass(b)
	case "exposed":
		s.loseHost(b)
		s.runSteps(4)
	case "promoted":
		s.crashDatabase(a)
		s.runUntil(func() bool { return s.record.Epoch == 2 })
	case "released":
		s.cuts = bToWitness | witnessToB
		s.crashDatabase(a)
		s.drainQueue()
	case "shortened":
		s.submitRequest(longer)
		s.runSteps(10)
		s.submitRequest(shorter)
		s.drainQueue()
	case "paused":
		s.submitRequest(pause)
		s.runSteps(3)
	case "restored":
		for range 3 {
			s.submitRequest(switchover)
			s.runSteps(10)
		}
		s.backup = &[]pair.Record{*s.backup}[0]
		s.restoreWitness()
	default:
		s.startWithReplica(name)
	}
	if s.violation != "" {
		panic("model: " + s.violation)
	}
	s.moves = 0
	return s
}

// runSteps advances time without faults.
func (s *state) runSteps(steps int) {
	for range steps {
		s.drainQueue()
		s.advanceTime()
		s.finishMove()
	}
	s.drainQueue()
}

func (s *state) runUntil(ok func() bool) {
	for range 20 {
		for len(s.queue) > 0 && !ok() {
			s.processItem(s.popItem(), survives)
			s.finishMove()
		}
		if ok() {
			return
		}
		s.advanceTime()
		s.finishMove()
	}
	panic("model: a start state was not reached")
}
