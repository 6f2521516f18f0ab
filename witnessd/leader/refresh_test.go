package leader_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestReportInterval: the interval depends on the number of paired hosts, and the next leader announces the same
// one.
func TestReportInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		expect := func(interval time.Duration) {
			t.Helper()
			runAndSettle(func() { a.sendHeartbeat(nil) })
			if got, _ := a.lastAnswer(); got.ReportInterval != interval {
				t.Errorf("interval %v, want %v", got.ReportInterval, interval)
			}
		}
		for i := 1; i <= 600; i++ {
			if i == 250 {
				expect(0)
			}
			if _, err := o.Create(t.Context(), pairSpec(fmt.Sprint("p", i), hostName(i, 0), hostName(i, 1))); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "p600", Request: pair.RemoveRequest{}}); err != nil {
			t.Fatal(err)
		}
		expect(1800 * time.Millisecond)
		c.endTerm()
		o = c.startTerm()
		a.join(o)
		expect(1800 * time.Millisecond)
		if got := c.readPair(o, "sales").Watch.InitialInterval; got != 1800*time.Millisecond {
			t.Errorf("the new leader waits %v for first reports", got)
		}
	})
}

// TestReadOfLostPairIsNotReady loses both hosts between two reports, so that neither can report the other's loss.
func TestReadOfLostPairIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		findBlocker := func() *pair.Precondition {
			p := c.readPair(o, "sales")
			return pair.FailoverBlocker(p.Record, p.Watch, p.Now)
		}
		a.interval, b.interval = 15*time.Second, 15*time.Second
		runAndSettle(func() {
			a.sendHeartbeat(nil)
			b.sendHeartbeat(func(r *pair.Report) { r.Promise = 3 * time.Second })
		})
		if blocker := findBlocker(); blocker != nil {
			t.Fatalf("the healthy pair is not ready: %+v", blocker)
		}
		time.Sleep(10 * time.Second)
		if blocker := findBlocker(); blocker == nil || blocker.Reason != pair.ReasonMirrorSilent {
			t.Errorf("neither host has answered, and the blocker is %+v", blocker)
		}
	})
}

func TestSwitchoverWaitsForReports(t *testing.T) {
	for _, mirrorAnswers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			_, o, a, b := newArmedPair(t)
			a.interval, b.interval = 15*time.Second, 15*time.Second
			a.sendHeartbeat(nil)
			b.sendHeartbeat(func(r *pair.Report) { r.Promise = 3 * time.Second })
			time.Sleep(10 * time.Second)
			a.nudges.Store(0)
			b.nudges.Store(0)
			done := make(chan error, 1)
			go func() {
				_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.SwitchoverRequest{}})
				done <- err
			}()
			for len(done) == 0 {
				runAndSettle(func() {
					if a.nudges.Swap(0) > 0 {
						a.sendHeartbeat(nil)
					}
					if b.nudges.Swap(0) > 0 && mirrorAnswers {
						b.sendHeartbeat(nil)
					}
				})
			}
			err := <-done
			refusal, _ := errors.AsType[*pair.Refusal](err)
			if mirrorAnswers && err != nil || !mirrorAnswers && (refusal == nil || refusal.Reason != pair.ReasonMirrorSilent) {
				t.Errorf("the mirror answers: %t; got %v", mirrorAnswers, err)
			}
		})
	}
}

func TestHostKeepsItsNameBetweenReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		a.interval = 15 * time.Second
		a.sendHeartbeat(nil)
		time.Sleep(14 * time.Second)
		other := c.newAgent(o, "a", "another-id", "1")
		runAndSettle(func() { other.sendHeartbeat(nil) })
		if other.ended == nil || other.ended.Reason != leader.ReasonHostClaimed {
			t.Errorf("the second agent's session ended with %v", other.ended)
		}
	})
}
