package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func lackingMark(r *pair.Report) { r.LacksMark = true }
func steppedDown(r *pair.Report) { r.Serving, r.Released = false, 1 }

func (l *leader) wantNotes(text string, want ...pair.FactKind) {
	l.t.Helper()
	var got []pair.FactKind
	for _, b := range l.proposed {
		if n, ok := b.(pair.Note); ok && strings.Contains(n.Cause, text) {
			got = append(got, n.Kind)
		}
	}
	if !slices.Equal(got, want) {
		l.t.Fatalf("notes with %q: %v, want %v; proposed %+v", text, got, want, l.proposed)
	}
}

func TestBothCopiesHaveAcknowledgedCommits(t *testing.T) {
	l := formedLeader(t)
	for range 3 {
		l.sendReport("a", holding(1, 50, 2, 99))
		l.reportCutOff("b", holding(1, 60), keepingCommits)
		l.wantNotes("b keeps them", pair.FactTargetAtRisk)
	}
	if c := pair.RankCopies(l.r, l.w, l.now).Find("b"); c.Lacks != 49 || c.Unreplicated != 49 {
		t.Errorf("b lacks 49, but: %+v", c)
	}
	if why := pair.EstimateOf(l.r, l.w, l.now, nil).Loss.Open; !strings.Contains(why, "diverged") {
		t.Errorf("the RPO is explained by %q", why)
	}
	wantRefusal(t, l.submitRequest(pair.ForcedFailoverRequest{}), pair.ReasonBetterCopy)
	wantRefusal(t, l.submitRequest(pair.ForcedFailoverRequest{AcceptLoss: true}), pair.ReasonBetterCopy)
	l.sendReport("a", holding(1, 50, 2, 99), func(r *pair.Report) { r.Serving = false })
	wantRefusal(t, l.submitRequest(pair.ForcedFailoverRequest{AcceptLoss: true}), pair.ReasonBetterCopy)
	l.mustSubmit(pair.ForcedFailoverRequest{Target: "b", AcceptLoss: true})
}

func TestOlderHostIsRecordedOnce(t *testing.T) {
	l := formedLeader(t)
	l.reportCutOff("b", lackingMark) // the mirror of an exposed pair may lag
	for range 15 {
		l.sendReport("a", lackingMark, steppedDown)
		l.wantNotes("", pair.FactPrimaryDown)
		l.after(time.Second)
	}

	l = armedLeader(t)
	l.sendReport("b", withReplicaFields) // announces its location, which changes the revision
	for range 3 {
		l.reportCutOff("b", lackingMark)
		l.wantNotes("b is older", pair.FactTargetAtRisk)
	}
}

func TestOlderPrimaryNoteDelaysNoFailover(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", lackingMark, steppedDown)
	l.reportNoPromise("b")
	l.wantEpoch("b", 2)
	l.wantNotes("")
}
