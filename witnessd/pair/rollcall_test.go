package pair_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func restoredLeader(t *testing.T) *leader {
	l := armedLeader(t)
	l.applyCommand(pair.Restore{Generation: 1})
	return l
}

func namesMirrorC(r *pair.Report) {
	r.Epoch, r.EpochMirror, r.Serving, r.HearsPartner = 2, "c", false, false
}

// reportsEpoch makes a report that of the primary of an epoch, on an instance named other.
func reportsEpoch(epoch protocol.Epoch) func(*pair.Report) {
	return func(r *pair.Report) { r.Epoch, r.EpochPrimary, r.Member.Instance = epoch, string(r.Host), "other" }
}

func TestExplainNamesEachWait(t *testing.T) {
	for name, test := range map[string]struct {
		start func(*testing.T) *leader
		play  func(*leader)
		want  []string // in the first failed precondition; NAME is the pair's
	}{
		"first lease": {restoredLeader, func(l *leader) {
			l.after(time.Second)
			l.sendReports("a", "b")
		}, []string{"for another 2s", "witnessctl pair watch NAME"}},
		"unreachable host": {restoredLeader, func(l *leader) { l.sendReport("a") },
			[]string{"b has not reported", "stays off", "witnessctl pair adopt NAME --host b"}},
		"lost epoch file": {restoredLeader, func(l *leader) {
			l.sendReport("a", func(r *pair.Report) { r.FileKnown, r.Epoch = false, 0 })
		}, []string{"a has no epoch file; keep its agent running", "witnessctl pair adopt NAME --host a"}},
		"starting agent": {restoredLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("a")
			l.sendReport("b", func(r *pair.Report) { r.FileKnown, r.Epoch, r.Engine = false, 0, pair.Engine{} })
			l.mustSubmit(pair.WaiveEpochFileRequest{Host: "b"})
		}, []string{"b may have newer data", "another 11s"}},
		"new mirror": {restoredLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("a", namesMirrorC)
			l.sendReport("b")
		}, []string{"c became the mirror", "bring it back", "witnessctl pair adopt NAME --host c"}},
		"new mirror that reports": {restoredLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("a", namesMirrorC)
			l.sendReport("c", reportsEpoch(3))
			l.sendReport("b")
		}, []string{"witnessctl replica add NAME --host c=other"}},
		"new primary": {restoredLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("a", func(r *pair.Report) { r.Epoch, r.EpochPrimary = 3, "c" })
			l.sendReport("b")
		}, []string{"the primary of epoch 3 is c", "witnessctl replica add NAME --host c=INSTANCE"}},
		"unknown host": {restoredLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("c", reportsEpoch(3))
			l.sendReports("a", "b")
		}, []string{"witnessctl replica add NAME --host c=other", "witnessctl pair adopt NAME --host c"}},
		"break glass needs no waiver": {restoredLeader, func(l *leader) { l.sendReport("a", brokeGlass) },
			[]string{"for another 6s", "start no host"}},
		"break glass, new leader": {formedLeader, func(l *leader) {
			l.w = pair.NewWatch(l.r, l.term, l.now)
			l.sendReport("b", brokeGlass)
		}, []string{"a may be running", "witnessctl pair watch NAME"}},
		"break glass, primary in use": {formedLeader, func(l *leader) {
			l.after(time.Second)
			l.sendReport("a", echoing(0), func(r *pair.Report) { r.Engine.Primary = true })
			l.sendReport("b", brokeGlass)
		}, []string{"a reports that it is running", "a stays the primary"}},
		"break glass, primary restarts": {formedLeader, func(l *leader) {
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Sole, r.Engine.Primary = false, false, false })
			l.sendReport("b", brokeGlass)
		}, []string{"of a is restarting"}},
		"break glass, long report interval": {formedLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("b", func(r *pair.Report) { r.Interval = 10 * time.Second })
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Sole, r.Interval = false, true, 10*time.Second })
			l.after(2 * time.Second)
			l.sendReport("b", brokeGlass)
		}, []string{"a has been asked for a new report"}},
		"break glass, primary off": {formedLeader, func(l *leader) {
			l.after(time.Minute)
			l.sendReport("b", brokeGlass)
		}, []string{"a does not appear to accept writes"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := test.start(t)
			test.play(l)
			verdicts := pair.Explain(l.r, l.w, l.now)
			i := slices.IndexFunc(verdicts, func(v pair.Verdict) bool { return v.Asked == pair.QuestionAdopt })
			if i < 0 || verdicts[i].OK() {
				t.Fatalf("no wait is explained: %v", verdicts)
			}
			for _, want := range test.want {
				want = strings.ReplaceAll(want, "NAME", l.r.Name)
				if got := verdicts[i].Blocked().Detail; !strings.Contains(got, want) {
					t.Errorf("got %q, want %q in it", got, want)
				}
			}
		})
	}
}

// TestWaivedMirrorReturns has an operator state that the new mirror is off, which then reports.
func TestWaivedMirrorReturns(t *testing.T) {
	l := restoredLeader(t)
	l.after(time.Minute)
	l.sendReport("a", namesMirrorC)
	l.mustSubmit(pair.WaiveEpochFileRequest{Host: "c"})
	l.sendReport("c", func(r *pair.Report) { r.Epoch = 2 })
	l.sendReport("b")
	l.wantEpoch("a", 1)
	l.mustSubmit(pair.WaiveEpochFileRequest{Host: "c"})
	l.sendReport("b")
	l.wantEpoch("a", 3)
}

func TestUnlistedHostsCannotCrowdOutAWaiver(t *testing.T) {
	l := restoredLeader(t)
	l.after(time.Minute)
	for i := range 100 {
		l.sendReport(pair.HostID(fmt.Sprint("x", i)), reportsEpoch(2))
	}
	l.sendReport("a", namesMirrorC)
	l.mustSubmit(pair.WaiveEpochFileRequest{Host: "c"})
	l.sendReport("b")
	l.wantEpoch("a", 3)
}
