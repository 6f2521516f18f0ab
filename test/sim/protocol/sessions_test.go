package protocol

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file has rule R30 for single sessions. All writes come from one session, which sends the next without waiting.

// sessionFence is the part of a host that withholds that session's answers.
type sessionFence struct {
	withholder lease.SessionWithholder
	start      lease.Instant // of the agent process that owns withholder
	withheld   bool
	answer     int // the canceled write whose success is withheld; 0: none
}

func (d *database) listWaiting() []lease.Waiter {
	if !d.held || d.done >= len(d.log) || d.log[len(d.log)-1] == d.canceled {
		return nil
	}
	return []lease.Waiter{{Port: 1, Logged: true}}
}

func (d *database) hasCanceledWaits() bool {
	mirror := d.h.w.hosts[d.peer]
	return d.hasWrite(d.canceled) && mirror != nil && !mirror.db.hasWrite(d.canceled)
}

// withholdAnswer reports whether the success of a canceled write is kept from the client.
func (h *host) withholdAnswer(id int) bool {
	if h.sessions.withheld {
		h.sessions.answer = id
		h.w.counts["canceled commit withheld"]++
	}
	return h.sessions.withheld
}

// updateSessions applies the agent's decision, and checks that no success is delivered which a failover could undo.
func (h *host) updateSessions() {
	f := &h.sessions
	if f.start != h.state.Started {
		*f = sessionFence{start: h.state.Started} // A new agent resets the withheld sessions.
	}
	d := f.withholder.Decide(&h.state, h.now())
	if !d.Changed {
		return
	}
	f.withheld = len(d.Withheld) > 0
	if f.withheld {
		return
	}
	r := &h.w.record
	mirror := h.w.hosts[string(r.Mirror)]
	// A restored record may be armed although the pair is not, and decides nothing (rule R15).
	mayFailOver := r.Right == pair.RightLeased && r.Stage != pair.StageRestored && h == h.w.primary()
	if f.answer != 0 && !d.Discard && mayFailOver && !mirror.db.hasWrite(f.answer) && mirror.db.damagedAt == 0 {
		h.w.violate("%s delivers the success of write %d, which %s lacks", h.name, f.answer, mirror.name)
	}
	f.answer = 0
}

// subscribe gives the primary a subscription that its agent cannot make synchronous for a while.
func subscribe(s *schedule, r *rand.Rand) {
	w := s.anyPair(r)
	w.primary().db.unfitUntil = s.now + randomMillis(r, 200, 8000)
	w.loseEarlyAcks(s, r)
}

// stallAndCancel stalls replication, cancels the waits after a delay, and then cuts the primary's power.
func stallAndCancel(t *testing.T, delay time.Duration) (w *world, early int) {
	t.Helper()
	w = armedWorld(t)
	w.hosts["b"].db.stalled = w.now + time.Hour
	w.runUntil(time.Second, func() bool { return len(w.hosts["a"].db.listWaiting()) > 0 })
	w.run(delay)
	w.hosts["a"].db.cancelWaits()
	early = len(w.early)
	w.run(800 * time.Millisecond)
	w.hosts["a"].powerOff()
	w.run(10 * time.Second)
	return w, early
}

func TestCanceledCommitIsNotAcknowledged(t *testing.T) {
	if w, early := stallAndCancel(t, 700*time.Millisecond); early > 0 || w.counts["canceled commit withheld"] == 0 {
		t.Errorf("%d canceled writes were acknowledged; counts: %v", early, w.counts)
	}
}

func TestCanceledCommitIsMarked(t *testing.T) {
	w, early := stallAndCancel(t, 0)
	if b := w.hosts["b"].db; early == 0 || b.primary || w.record.Right != pair.RightLeased {
		t.Errorf("%d early acknowledgments, right %v, b promoted: %t; want an armed pair that does not promote b",
			early, w.record.Right, b.primary)
	}
}

func TestKnownLossExposes(t *testing.T) {
	w := armedWorld(t)
	a := w.hosts["a"].db
	a.unfitUntil = w.now + 10*time.Second
	w.run(9 * time.Second)
	if w.record.Right != pair.RightSole || !a.held {
		t.Errorf("right %v, commits wait: %t; want an exposed pair whose commits still wait", w.record.Right, a.held)
	}
	w.run(5 * time.Second)
	if w.record.Right != pair.RightLeased {
		t.Error("the pair is not armed again")
	}
}

// TestCanceledCommitOfIsolatedPrimary: nobody has received its mark, so that must not keep it from rejoining.
func TestCanceledCommitOfIsolatedPrimary(t *testing.T) {
	w := armedWorld(t)
	a := w.hosts["a"]
	w.isolateHosts("a")
	w.run(time.Second)
	a.db.cancelWaits()
	w.run(10 * time.Second)
	w.heal("a", "b")
	w.heal("a", "w")
	w.run(20 * time.Second)
	if !w.hasCanceled || w.record.Primary != "b" || w.record.Right != pair.RightLeased {
		t.Errorf("canceled: %t, primary %s, right %v; want b, armed again", w.hasCanceled, w.record.Primary, w.record.Right)
	}
}

// TestCanceledCommitOutlastsCrash: the mirror lacks the mark, so the primary must come back by itself.
func TestCanceledCommitOutlastsCrash(t *testing.T) {
	w := armedWorld(t)
	a := w.hosts["a"]
	w.hosts["b"].db.stalled = w.now + 3*time.Second
	w.run(500 * time.Millisecond)
	a.db.cancelWaits()
	w.run(800 * time.Millisecond)
	a.crash()
	w.run(20 * time.Second)
	if !a.db.hasWrite(a.db.canceled) || w.record.Primary != "a" || w.record.Right != pair.RightLeased {
		t.Errorf("primary %s, right %v; want a, armed again and with the commit", w.record.Primary, w.record.Right)
	}
}
