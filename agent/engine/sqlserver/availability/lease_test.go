package availability

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// leaseLeft returns the first group's remaining write lease, in the fake's ticks.
func (h *host) leaseLeft() int64 { return h.Model().Groups()[0].LeaseTicks }

// shortLeased starts a primary whose write lease takes one real second.
func shortLeased(t *testing.T) (a, b *host) {
	t.Helper()
	return startPair(t, layout{writeLease: 10 * time.Second})
}

func (h *host) awaitLapse() {
	h.t.Helper()
	sqlservertest.Eventually(h.t, "the write lease ends", func() (bool, string) { return h.leaseLeft() == 0, "it lasts" })
	wantError(h.t, h.writeRow("rtcxds", "lapsed", 10*time.Second), nil, "")
}

func TestWriteLeaseEndsWithoutTheAgent(t *testing.T) {
	t.Parallel()
	a, b := shortLeased(t)
	a.closeAgent()
	a.awaitLapse()
	a.cfg.WriteLease = 0
	a.startEngine()
	if !a.awaitWarning("write_lease_not_configured").NotReady {
		t.Fatal("the pair is ready although its write lease is not renewed")
	}

	a.cfg.WriteLease = testLease
	a.startEngine()
	a.awaitWarning("write_lease_lapsed")
	for _, user := range []string{"nobody", "sa"} {
		a.cfg.User = user
		a.startEngine()
		if s := a.observeState(); !s.RefusesClients {
			t.Fatalf("with the login %s the primary seems to serve: %+v", user, s)
		}
	}
	// An agent that restarts on a running primary holds a lease before it calls Promote.
	must(t, a.engine.Extend(t.Context(), time.Hour))
	a.commitRow("rtcxds", "1")

	for what, end := range map[string]func(context.Context) error{"fence": a.engine.Fence, "stop": a.engine.Stop} {
		a.promote(b)
		must(t, end(t.Context()))
		before := a.engine.lease.readState().expiry
		must(t, a.engine.Extend(t.Context(), time.Hour))
		if a.engine.lease.readState().expiry != before {
			t.Fatalf("the lease was renewed after a %s", what)
		}
	}
}

// Seeding takes longer than a write lease, and comes before there is a pair.
func TestWriteLeaseIsRenewedOutsideAPair(t *testing.T) {
	t.Parallel()
	a, _ := shortLeased(t)
	a.awaitLapse()
	a.engine.SetPaired(false)
	a.engine.SetPaired(true) // the pair is forming, and has no epoch yet
	a.waitUntil("the lease is renewed", func(engine.State) bool { return a.writeRow("rtcxds", "1", time.Second) == nil })
}

func TestOverlongWriteLeaseIsReported(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{writeLease: testLease})
	must(t, a.engine.LetGo(t.Context()))
	a.startEngine()
	must(t, a.engine.Promote(t.Context(), b.asPeer()))
	must(t, a.engine.Extend(t.Context(), 30*time.Second))
	a.awaitWarning("write_lease_too_long")
	if a.engine.lease.mayHaveLapsed() {
		t.Fatal("with a refused login this primary would count as not serving")
	}
}

func TestWriteLeaseRefusesAShortPairLease(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{writeLease: testLease})
	a.engine.SetLease(time.Second)
	if !a.awaitWarning("write_lease_too_short").NotReady || a.observeState().Commits == engine.CommitsHeld {
		t.Fatal("the pair stays ready")
	}
	if list, err := Problems(t.Context(), a.cfg, time.Second); err != nil || len(list) != 1 {
		t.Fatalf("Problems returned %+v, %v", list, err)
	}
	fast := b.asPeer()
	fast.Lease = time.Second
	wantError(t, a.engine.HoldCommits(t.Context(), fast), nil, "at least 3s")
}

func TestWriteLeaseMissingFromGroup(t *testing.T) {
	t.Parallel()
	for _, null := range []bool{false, true} {
		a, b := startPair(t, layout{behavior: model.GroupBehavior{NoLeaseIsNull: null}})
		a.cfg.WriteLease = 10 * time.Second
		a.startEngine()
		a.promote(b)
		wantError(t, a.engine.Extend(t.Context(), time.Hour), nil, "47116")
		a.awaitWarning("write_lease_missing")
		if s := a.observeState(); slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == "write_lease_lapsed" }) {
			t.Fatalf("a lease that does not exist has lapsed: %+v", s.Warnings)
		}
	}
}

// A restarted replica shows NULL although its group has a lease.
func TestRestartedReplicaHasItsWriteLease(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{writeLease: testLease})
	b.process.crash()
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	b.awaitReady()
}

func TestValidity(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	at := clock.Now()
	if got := (leaseState{}).nextValidity(at, time.Minute); got != 0 {
		t.Errorf("an agent that has never held a lease would renew for %v", got)
	}
	for _, c := range []struct{ left, pairLease, most, want time.Duration }{
		{2700 * ms, 3 * s, time.Minute, 2 * s},
		{3300 * ms, 12 * s, time.Minute, 3 * s},
		{s, 3 * s, time.Minute, 0},
		{-s, 3 * s, time.Minute, 0},
		{30 * s, 3 * s, 10 * s, 10 * s},
		{750 * ms, s, time.Minute, 3 * s}, // the profile fast, chosen for an armed pair
		{30 * s, s, 30 * s, 29 * s},       // and for one that is not armed
		{-s, s, time.Minute, 0},
	} {
		if got := (leaseState{agentExpiry: at.Add(c.left), pairLease: c.pairLease}).nextValidity(at, c.most); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// A renewal between two lease grants requests less time than the previous one, which must not cause a warning.
func TestHarmlessRefusalToShorten(t *testing.T) {
	t.Parallel()
	at := clock.Now()
	s := leaseState{agentExpiry: at.Add(2200 * time.Millisecond), expiry: at.Add(1500 * time.Millisecond)}
	if s.noteRenewal(at, time.Second, true); !s.longer.IsZero() {
		t.Error("the engine's own write lease was reported although it expires in time")
	}
	s.expiry = at.Add(29 * time.Second)
	if s.noteRenewal(at, time.Second, true); s.longer.IsZero() {
		t.Error("the lease from a time without a mirror was not reported")
	}
}

func TestWriteLeaseOfAGroupThatIsNotListedYet(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, layout{basic: true, writeLease: 10 * time.Second})
	a.cfg.Groups, a.cfg.WriteLease = []string{"ag_rtcxds", "ag_rtcba"}, testLease
	a.startEngine()
	a.waitUntil("lapsed", func(engine.State) bool { return a.writeRow("rtcab", "1", 10*time.Second) != nil })
	must(t, a.engine.Extend(t.Context(), time.Hour))
	a.commitRow("rtcab", "2")
}
