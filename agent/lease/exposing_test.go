package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// TestEngineThatExposesByItself: an engine that cannot hold commits is recorded as exposed at the first health
// check that shows it. Other engines wait for the mirror timeout.
func TestEngineThatExposesByItself(t *testing.T) {
	for _, bound := range []time.Duration{0, 3 * time.Second} {
		a := leasedPrimary(t)
		a.observeEngine(func(e *lease.Observation) { e.LossBound = bound })
		a.at(200 * ms)
		a.observeEngine(mirrorDetached, func(e *lease.Observation) { e.Commits, e.LossBound = lease.CommitsAlone, bound })
		want := protocol.RequestNone
		if bound > 0 {
			want = protocol.RequestExpose
		}
		if r := a.report(); r.Request != want {
			t.Errorf("bound %v: asks for %v, want %v", bound, r.Request, want)
		}
	}
	t.Run("a start that has proved nothing yet does not expose", func(t *testing.T) {
		a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
		a.witnessResponds()
		a.observeEngine(func(e *lease.Observation) {
			e.Running, e.Role, e.Commits, e.LossBound = true, lease.RolePrimary, lease.CommitsAlone, 3*time.Second
		})
		if r := a.report(); r.Request != protocol.RequestNone {
			t.Errorf("asks for %v", r.Request)
		}
	})
}

func TestCauseOfExposureIsRounded(t *testing.T) {
	a := leasedPrimary(t)
	a.observeEngine(mirrorAttached)
	for i := range 10 {
		a.at(time.Duration(i+1) * 210_389_780)
		a.observeEngine(mirrorDetached)
	}
	if got, want := a.report().RequestCause, "mirror has confirmed nothing for 2.1s"; got != want {
		t.Errorf("cause %q, want %q", got, want)
	}
}
