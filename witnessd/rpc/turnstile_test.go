package rpc

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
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
		if s.admit(80) {
			t.Error("the lines are said to be empty")
		}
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

// TestWhoNeedsALease: by a whole heartbeat, and by the pulse of a later one.
func TestWhoNeedsALease(t *testing.T) {
	const endless = -1
	for name, test := range map[string]struct {
		asks      bool
		servesFor time.Duration
		want      bool
	}{
		"leased primary": {true, time.Second, true},
		"new primary":    {true, 0, true},
		"sole primary":   {true, endless, false},
		"mirror":         {false, 0, false},
	} {
		whole := func(servesFor time.Duration) *witnessv1.Heartbeat {
			return &witnessv1.Heartbeat{Pairs: []*witnessv1.PairReport{
				{AskLease: test.asks, ServesFor: durationpb.New(servesFor)}, {},
			}}
		}
		var said saidLast
		if hb, bad := said.take(whole(test.servesFor)); bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s: %t, %v", name, hb.NeedsLease, bad)
		}
		_, _ = said.take(whole(-1 - test.servesFor))
		hb, bad := said.take(&witnessv1.Heartbeat{Same: []*witnessv1.Pulse{{ServesFor: int64(test.servesFor)}, {}}})
		if bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s, by its pulse: %t, %v", name, hb.NeedsLease, bad)
		}
	}
}
