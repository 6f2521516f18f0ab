package rpc

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// TestTurnstile: some hosts pass at once, the others wait asleep until it turns, those who need a lease for less long,
// and nobody waits at one that has stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		s := newTurnstile(stopping)
		s.needsLease("mirror", false)
		s.needsLease("primary", false)
		s.needsLease("primary", true)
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
			work.Go(func() { s.pass("mirror"); mirrors.Add(1) })
		}
		synctest.Wait()
		for range hosts {
			work.Go(func() { s.pass("primary"); primaries.Add(1) })
		}
		passed("before it turns", passAtOnce, 0)
		s.admit(80)
		passed("after one turn", passAtOnce+10, 70)
		work.Go(s.turn)
		passed("in the end", hosts, hosts)
		close(stopping)
		work.Wait()
		s.left.Store(0)
		s.pass("mirror")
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
