package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestOverloadIsLeftAlone checks that a late database that works is neither stopped nor reported as an outage, and
// that the usual limit applies once it stops working.
func TestOverloadIsLeftAlone(t *testing.T) {
	mirror := func(t *testing.T) *agent {
		a := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		a.observeEngine()
		a.finishOp()
		return a
	}
	for name, c := range map[string]struct {
		start func(t *testing.T) *agent
		limit time.Duration
	}{
		"leased": {leasedPrimary, 3*testLease + time.Second},
		"sole":   {solePrimary, hungRestartTimeout},
		"mirror": {mirror, hungRestartTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			a := c.start(t)
			sameRight := func(s *lease.WitnessResponse) { s.Right = a.s.Status(a.now).Right }
			a.witnessResponds(sameRight)
			dos, fences := len(a.dos), a.fences
			wasStopped := func() bool { return len(a.dos) != dos || a.fences != fences }
			for range 50 {
				a.hangFor(2*time.Second, sameRight)
				a.step(lease.ObservationFailed{Working: true})
				if outage := a.s.Report(a.now).HungFor; wasStopped() || outage != 0 {
					t.Fatalf("operations %v, %d fences, hung for %v", a.dos[dos:], a.fences-fences, outage)
				}
			}
			if a.hangFor(c.limit, sameRight); !wasStopped() {
				t.Errorf("still running %v after its last progress", c.limit)
			}
		})
	}
}

// TestProgressKeepsStall checks that other sessions' work does not hide a server that accepts no connections.
func TestProgressKeepsStall(t *testing.T) {
	a := leasedPrimary(t)
	a.observeEngine(mirrorAttached, stalledFor(2*testLease))
	a.now = a.now.Add(time.Second)
	a.step(lease.ObservationFailed{Working: true})
	if got := a.s.Report(a.now).HungFor; got != 2*testLease {
		t.Errorf("hung for %v, want %v", got, 2*testLease)
	}
}

// TestStarvedAgentRechecks checks that an agent which wakes up late reads its responses before it withholds answers,
// but only a few times.
func TestStarvedAgentRechecks(t *testing.T) {
	a := leasedPrimary(t)
	w := lease.NewWithholder(false, a.now)
	asked := a.now.Add(600 * ms)
	wakeups := 0
	for now := asked.Add(700 * ms); wakeups < 6; now = now.Add(200 * ms) {
		if w.Decide(&a.s, lease.LastRequests{Partner: asked, Witness: asked}, now).Answers == lease.AnswersWithheld {
			break
		}
		wakeups++
	}
	if wakeups != 4 {
		t.Errorf("withheld after %d late wakeups, want 4", wakeups)
	}
}
