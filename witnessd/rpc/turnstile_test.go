package rpc

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
)

// TestTurnstile: some hosts pass at once, the others wait asleep until it turns, those who need a lease for less long,
// and nobody waits at one that has stopped.
func TestTurnstile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		s := newTurnstile(stopping)
		const hosts = 3 * passAtOnce
		var through [ranks]atomic.Int64
		var work sync.WaitGroup
		passed := func(when string, want [ranks]int64) {
			t.Helper()
			synctest.Wait()
			for r := range ranks {
				if got := through[r].Load(); got != want[r] {
					t.Errorf("%s: %d of rank %d have passed, want %d", when, got, r, want[r])
				}
			}
		}
		for _, r := range []rank{rankPatient, rankVouched, rankClientsWait} {
			for range hosts {
				work.Go(func() { s.pass(func() rank { return r }); through[r].Add(1) })
			}
			synctest.Wait()
		}
		passed("before it turns", [ranks]int64{rankPatient: passAtOnce})
		if s.admit(80) {
			t.Error("the lines are said to be empty")
		}
		passed("after one turn", [ranks]int64{rankClientsWait: 40, rankVouched: 30, rankPatient: passAtOnce + 10})
		work.Go(func() { s.turn(func() time.Duration { return 0 }) })
		passed("in the end", [ranks]int64{hosts, hosts, hosts})
		close(stopping)
		work.Wait()
		s.left.Store(0)
		s.pass(func() rank { return rankPatient })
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

// TestNewestSessionGivesTheRank: not a dead one beside it, nor the end of that.
func TestNewestSessionGivesTheRank(t *testing.T) {
	all := newSessions()
	is := func(when string, want rank) {
		t.Helper()
		if got := all.rank("a"); got != want {
			t.Errorf("%s: rank %d, want %d", when, got, want)
		}
	}
	dead, _ := all.admit(arbiter.Agent{Host: "a"})
	dead.patient.Store(true)
	live, _ := all.admit(arbiter.Agent{Host: "a"})
	is("beside an older session", rankVouched)
	live.clientsWait.Store(true)
	is("without its mirror", rankClientsWait)
	live.patient.Store(true)
	all.dismiss(dead)
	is("after the end of the older session", rankPatient)
	all.dismiss(live)
	is("without a session", rankVouched)
}

// TestNewPrimaryGoesFirst: from the answer that promotes it, and not only when it has been heard as a primary.
func TestNewPrimaryGoesFirst(t *testing.T) {
	for primary, want := range map[string]rank{"a": rankClientsWait, "b": rankVouched} {
		all := newSessions()
		s, _ := all.admit(arbiter.Agent{Host: "a"})
		s.patient.Store(true)
		s.hears(&witnessv1.Answer{Pairs: []*witnessv1.PairAnswer{{Primary: primary, Right: witnessv1.Right_RIGHT_LEASED}}})
		if got := all.rank("a"); got != want {
			t.Errorf("a hears that %s is the primary: rank %d, want %d", primary, got, want)
		}
	}
}
