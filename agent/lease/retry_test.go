package lease_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// failRepeatedly fails each follow operation after the given time, and returns the delays between attempts.
func (a *agent) failRepeatedly(n int, from time.Duration, took time.Duration, why func(n int) string) (waits []int, at time.Duration) {
	a.t.Helper()
	at = from
	for i := range n {
		at += took
		a.at(at)
		a.finishOp(func(d *lease.EngineDone) { d.Err = why(i) })
		ended := at
		for a.do.Op = lease.OpNone; a.do.Op != lease.OpFollow && at < ended+5*time.Minute; {
			at += 500 * ms
			a.at(at)
			a.observeEngine()
		}
		waits = append(waits, int((at-ended)/time.Second))
	}
	return waits, at
}

// TestBackOff checks that the delay grows while the cause stays the same, and is reset by any change.
func TestBackOff(t *testing.T) {
	same := func(n int) string {
		return fmt.Sprintf("clone a: server closed the connection at 0/%d000148 (pid %d)", n, n)
	}
	follower := func(t *testing.T) *agent {
		a := replicatingMirror(t)
		a.witnessResponds(newEpoch("a"))
		return a
	}
	want := func(t *testing.T, got []int, want ...int) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("waits %v s, want %v", got, want)
		}
	}
	t.Run("a long step costs the primary something", func(t *testing.T) {
		a := follower(t)
		got, _ := a.failRepeatedly(8, testLease, 30*time.Second, same)
		want(t, got, 2, 4, 8, 16, 32, 60, 60, 60)
	})
	t.Run("a short one waits for what may change at any moment", func(t *testing.T) {
		a := follower(t)
		got, _ := a.failRepeatedly(6, testLease, 500*ms, same)
		want(t, got, 2, 4, 8, 8, 8, 8)
	})
	t.Run("another cause", func(t *testing.T) {
		a := follower(t)
		_, at := a.failRepeatedly(4, testLease, 30*time.Second, same)
		got, _ := a.failRepeatedly(2, at, 30*time.Second, func(int) string { return "no room for a clone" })
		want(t, got, 2, 4)
	})
	t.Run("success", func(t *testing.T) {
		a := follower(t)
		_, at := a.failRepeatedly(4, testLease, 30*time.Second, same)
		a.finishOp()
		a.observeEngine(func(e *lease.Observation) { e.Following = false })
		a.at(at + 6*time.Second)
		a.observeEngine()
		got, _ := a.failRepeatedly(2, at+6*time.Second, 30*time.Second, same)
		want(t, got, 2, 4)
	})
	t.Run("every failure is reported", func(t *testing.T) {
		a := follower(t)
		a.failRepeatedly(2, testLease, 30*time.Second, same)
		got := a.report().Complaint
		if !strings.Contains(got, "failed 2 times, retrying after 4s") {
			t.Errorf("reports: %s", got)
		}
	})
}
