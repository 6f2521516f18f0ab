package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// serveFor lets both hosts report every second. The primary's checkpoint is at what advances returns.
func (l *leader) serveFor(d time.Duration, advances func() uint64) {
	for ; d > 0 && l.r.Procedure != nil; d -= time.Second {
		l.after(time.Second)
		l.sendReport("a", func(r *pair.Report) { r.Checkpoint = protocol.TaskCheckpoint{Advances: advances(), Detail: "2 GB"} })
		l.sendReports("b")
		l.requestLease("a")
	}
}

func (l *leader) wantTimeout(text string) {
	l.t.Helper()
	l.wantEnded(false, pair.ReasonTimedOut)
	if got := l.r.Last.Detail; !strings.Contains(got, text) || !strings.Contains(got, "--release-timeout") {
		l.t.Errorf("got %q, want %q and the flag", got, text)
	}
}

func TestCheckpointStep(t *testing.T) {
	var count uint64
	advancing := func() uint64 { count++; return count }
	stalled := func() uint64 { return count }
	over := func() uint64 { return 0 }
	for name, story := range map[string]func(l *leader){
		"it is shown, and the switchover completes": func(l *leader) {
			a := pair.ConditionOf(l.r, l.w, l.now, nil).Activities[0]
			if a.Step != "checkpoint" || !a.Cancelable || !strings.HasSuffix(a.WaitsFor, "2 GB") {
				l.t.Errorf("got %+v", a)
			}
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.wantEpoch("b", 2)
		},
		"it survives a change of leader": func(l *leader) {
			l.startTerm()
			l.serveFor(time.Minute, advancing)
			l.wantStep(pair.StepRelease)
		},
		"the release timeout counts from its end": func(l *leader) {
			l.serveFor(30*time.Second, over)
			l.wantStep(pair.StepRelease)
			l.serveFor(time.Second, over)
			l.wantTimeout("step demote took longer than 30s (pair set --release-timeout); a still accepts writes")
		},
		"a primary that does not finish its shutdown is named": func(l *leader) {
			for range 31 {
				l.after(time.Second)
				l.sendReport("a", func(r *pair.Report) { r.Serving, r.Complaint = false, "the archiver hangs" })
				l.sendReports("b")
			}
			l.wantTimeout("a has not finished its shutdown: the archiver hangs")
		},
		"a mirror that is not promoted is named": func(l *leader) {
			l.serveFor(29*time.Second, over)
			for range 2 {
				l.sendReport("a", withRelease(true))
				l.sendReports("b") // Its promise runs on.
				l.after(2 * time.Second)
			}
			l.wantTimeout("a has stopped, but b was not promoted")
		},
		"without progress it fails": func(l *leader) {
			l.serveFor(29*time.Second, stalled)
			l.wantStep(pair.StepRelease)
			l.serveFor(time.Second, stalled)
			l.wantTimeout("step checkpoint made no progress for 30s")
		},
		"retries of the handover end": func(l *leader) {
			for range 2 {
				l.wantStep(pair.StepRelease)
				l.serveFor(12*time.Second, over)
				l.serveFor(time.Minute, advancing)
			}
			l.wantStep(pair.StepRelease)
			l.serveFor(12*time.Second, over)
			l.wantTimeout("step demote")
		},
		"it can be canceled": func(l *leader) {
			l.mustSubmit(pair.CancelRequest{By: "op"})
			l.wantEnded(false, pair.ReasonAborted)
			l.wantEpoch("a", 1)
		},
		"afterwards it cannot": func(l *leader) {
			l.serveFor(time.Second, over)
			if l.submitRequest(pair.CancelRequest{By: "op"}) == nil {
				l.t.Error("canceled a switchover whose primary may be stopping")
			}
		},
		"a lost primary is replaced when its lease is over": func(l *leader) {
			l.after(3 * time.Second)
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReports("a", "b")
			l.mustSubmit(pair.SwitchoverRequest{By: "op"})
			l.serveFor(5*time.Minute, advancing)
			l.wantStep(pair.StepRelease)
			story(l)
		})
	}
}
