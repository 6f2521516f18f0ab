package rpc

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
)

// TestTurnstile: some hosts pass at once, the others wait asleep until it turns, those who need a lease for less long,
// and nobody waits at one that has stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		s := newTurnstile(stopping)
		mirror, primary := func() bool { return true }, func() bool { return false }
		const hosts = 3 * passAtOnce
		var mirrors, primaries atomic.Int64
		var work sync.WaitGroup
		passed := func(when string, wantMirrors, wantPrimaries int64) {
			t.Helper()
			if synctest.Wait(); mirrors.Load() != wantMirrors || primaries.Load() != wantPrimaries {
				t.Errorf("%s: %d mirrors and %d primaries have passed, want %d and %d", when, mirrors.Load(), primaries.Load(),
					wantMirrors, wantPrimaries)
			}
		}
		for range hosts {
			work.Go(func() { s.pass(mirror); mirrors.Add(1) })
		}
		synctest.Wait()
		for range hosts {
			work.Go(func() { s.pass(primary); primaries.Add(1) })
		}
		passed("before it turns", passAtOnce, 0)
		if s.admit(80) {
			t.Error("the lines are said to be empty")
		}
		passed("after one turn", passAtOnce+80/8, 80-80/8)
		work.Go(func() { s.turn(func() time.Duration { return 0 }) })
		passed("in the end", hosts, hosts)
		close(stopping)
		work.Wait()
		s.left.Store(0)
		s.pass(mirror)
	})
}

func TestSlowTurnsAreSmall(t *testing.T) {
	for _, test := range []struct {
		passed int
		took   time.Duration
		want   int
	}{
		{passAtOnce, 0, passAtOnce},
		{passAtOnce, turnTime / 2, passAtOnce},
		{passAtOnce, 2*turnTime - 1, passAtOnce / 2},
		{passAtOnce, time.Hour, passAtLeast},
		{passAtLeast, turnTime/2 - 1, 2 * passAtLeast},
	} {
		if got := nextTurn(test.passed, test.took); got != test.want {
			t.Errorf("after %d in %v: %d, want %d", test.passed, test.took, got, test.want)
		}
	}
}

// TestNewestSessionSaysWhoIsPatient: not a dead one beside it, nor the end of that.
func TestNewestSessionSaysWhoIsPatient(t *testing.T) {
	all := newSessions()
	dead, _ := all.admit(arbiter.Agent{Host: "a"})
	dead.patient.Store(true)
	live, _ := all.admit(arbiter.Agent{Host: "a"})
	if all.patient("a") {
		t.Error("patient by the word of the older session")
	}
	live.patient.Store(true)
	if all.dismiss(dead); !all.patient("a") {
		t.Error("not patient after the end of the older session")
	}
	if all.dismiss(live); all.patient("a") {
		t.Error("patient without a session")
	}
}
