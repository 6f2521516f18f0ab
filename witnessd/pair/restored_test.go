package pair_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestAdoption checks rule R15.
func TestAdoption(t *testing.T) {
	file := func(epoch protocol.Epoch, primary pair.HostID, longest time.Duration) func(*pair.Report) {
		return func(r *pair.Report) {
			r.Epoch, r.EpochPrimary, r.LongestLease, r.Revision = epoch, string(primary), longest, 900
			r.AskLease, r.Serving, r.FileKnown = false, false, epoch > 0
		}
	}
	for _, test := range []struct {
		name    string
		a, b    func(*pair.Report)
		speak   pair.HostID
		after   time.Duration  // adopted at this instant, and not a millisecond before
		epoch   protocol.Epoch // 0: never
		primary pair.HostID
	}{
		{"both remember what the record does", file(1, "a", 3*time.Second), file(1, "a", 3*time.Second), "",
			3 * time.Second, 2, "a"},
		{"one remembers more", file(4, "a", 3*time.Second), file(5, "b", 3*time.Second), "", 3 * time.Second, 6, "b"},
		{"one has a longer lease in its file", file(4, "a", 12*time.Second), file(5, "b", 3*time.Second), "",
			12 * time.Second, 6, "b"},
		{"one has no file", file(4, "a", 3*time.Second), file(0, "", 0), "", 0, 0, ""},
		{"one has no file, and an operator waives it: far above what it may remember", file(4, "a", 3*time.Second),
			file(0, "", 0), "b", 3 * time.Second, 100_005, "a"},
		{"one is silent", file(4, "a", 3*time.Second), nil, "", 0, 0, ""},
		{"one is silent, and an operator waives its file",
			nil, file(5, "b", 3*time.Second), "a", 3 * time.Second, 100_006, "b"},
		{"an operator waives the file of a host that reports", file(4, "a", 3*time.Second), file(5, "b", 3*time.Second), "b",
			3 * time.Second, 6, "b"},
		{"the newest epoch is of a host that the record does not name", file(4, "a", 3*time.Second),
			file(5, "z", 3*time.Second), "", 0, 0, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.at(time.Hour) // the leader has led for long: that does not count
			l.applyCommand(pair.Restore{Generation: 1})
			l.base = l.now
			say := func() {
				for h, report := range map[pair.HostID]func(*pair.Report){"a": test.a, "b": test.b} {
					if report != nil {
						l.sendReport(h, report)
					}
				}
			}
			say()
			if test.speak != "" {
				wantRefusal(t, l.submitRequest(pair.WaiveEpochFileRequest{Host: test.speak, By: "op"}), pair.ReasonNone)
			}
			wait := test.after
			if test.epoch == 0 {
				wait = time.Minute
			}
			l.at(wait - ms)
			l.tick()
			if l.r.Stage != pair.StageRestored {
				t.Fatalf("adopted early: epoch %d of %s", l.r.Epoch, l.r.Primary)
			}
			l.at(wait)
			say()
			if test.epoch == 0 {
				if l.r.Stage != pair.StageRestored || proposedAny[pair.Adopt](l) {
					t.Errorf("pair is %v, proposed %v", l.r.Stage, l.proposed)
				}
				return
			}
			l.wantEpoch(test.primary, test.epoch)
			if l.r.Stage != pair.StageReady || l.r.Right != pair.RightSole {
				t.Errorf("pair is %v, right %v", l.r.Stage, l.r.Right)
			}
		})
	}
	t.Run("waiver for an unknown host, and when none is needed", func(t *testing.T) {
		l := armedLeader(t)
		wantRefusal(t, l.submitRequest(pair.WaiveEpochFileRequest{Host: "a"}), pair.ReasonBadSpec)
		l.applyCommand(pair.Restore{Generation: 1})
		wantRefusal(t, l.submitRequest(pair.WaiveEpochFileRequest{Host: "z"}), pair.ReasonBadSpec)
	})
	t.Run("what was reported before the restore does not count", func(t *testing.T) {
		l := armedLeader(t)
		l.applyCommand(pair.Restore{Generation: 1})
		l.at(time.Minute)
		l.tick()
		if l.r.Stage != pair.StageRestored {
			t.Errorf("pair is %v", l.r.Stage)
		}
	})
}

// TestRestoredFromItsFirstMoments restores a forming record for agents that already know an epoch.
func TestRestoredFromItsFirstMoments(t *testing.T) {
	l := newLeader(t)
	l.applyCommand(pair.Restore{Generation: 1})
	if l.r.Stage != pair.StageForming {
		t.Fatal(l.r.Stage)
	}
	remembers := func(r *pair.Report) { r.Epoch, r.EpochPrimary, r.LongestLease = 4, "b", 3*time.Second }
	l.sendReport("b", remembers)
	if a := l.confirmHeartbeat("b", l.now); !a.Mute {
		t.Errorf("answered %+v", a)
	}
	if v := pair.Explain(l.r, l.w, l.now); len(v) != 1 || v[0].OK() {
		t.Errorf("explained by %v", v)
	}
	l.sendReports("a")
	if l.r.Epoch != 0 {
		t.Errorf("begun with epoch %d", l.r.Epoch)
	}
	l.at(3 * time.Second)
	l.sendReport("b", remembers)
	l.wantEpoch("b", 5)
}

// TestAhead checks the last part of R15: a leader whose record is behind an agent decides nothing, and records that
// once.
func TestAhead(t *testing.T) {
	for name, more := range map[string]func(*pair.Report){
		"epoch":    func(r *pair.Report) { r.Epoch++ },
		"revision": func(r *pair.Report) { r.Revision++ },
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			before := l.r
			l.sendReport("b", more, func(r *pair.Report) { r.Promise = 0 })
			l.at(10 * time.Second)
			l.sendReport("b", more, func(r *pair.Report) { r.Promise = 0 })
			l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
			l.tick()
			if l.r != before {
				t.Errorf("decided: %v", l.proposed)
			}
			notes := slices.DeleteFunc(slices.Clone(l.facts), func(f pair.Fact) bool { return f.Kind != pair.FactDecisionsSuspended })
			if len(notes) != 1 {
				t.Errorf("noted %v", notes)
			}
			for _, h := range []pair.HostID{"a", "b"} {
				if a := l.confirmHeartbeat(h, l.now); !a.Mute || a.Refused != pair.ReasonAhead {
					t.Errorf("answered %+v to %s", a, h)
				}
			}
			// Decisions resume when the host no longer reports a later state.
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
		})
	}
}

// TestAdoptionComparesWaivedCopy has b lose its epoch file, while a remembers only that it was the primary once.
func TestAdoptionComparesWaivedCopy(t *testing.T) {
	older := &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: 10}}}
	newer := &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: 10}, {Branch: 2, Offset: 20}}}
	longer := &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: 20}}}
	for name, test := range map[string]struct {
		b             pair.Engine
		waits, marked bool
	}{
		"empty":            {},
		"same data":        {b: pair.Engine{SystemID: "7", History: older}},
		"later branch":     {b: pair.Engine{SystemID: "7", History: newer}, marked: true},
		"longer branch":    {b: pair.Engine{SystemID: "7", History: longer}, marked: true},
		"unknown identity": {b: pair.Engine{History: newer}, marked: true},
		"unknown history":  {b: pair.Engine{SystemID: "7"}, waits: true},
		"upgraded":         {b: pair.Engine{SystemID: "8", History: older}, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			l.applyCommand(pair.Restore{Generation: 1})
			l.after(time.Minute)
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Engine.History = false, older })
			l.sendReport("b", func(r *pair.Report) { r.FileKnown, r.Epoch, r.Engine = false, 0, test.b })
			l.after(time.Minute) // its agent has had time for a health check
			l.sendReport("b", func(r *pair.Report) { r.FileKnown, r.Epoch, r.Engine = false, 0, test.b })
			l.mustSubmit(pair.WaiveEpochFileRequest{Host: "b"})
			l.step(pair.Refresh{})
			waits, marked := l.r.Stage == pair.StageRestored, l.r.Marks.Acknowledged.Offset == 20
			if waits != test.waits || marked != test.marked {
				t.Errorf("waits: %v, marked: %v", waits, marked)
			}
			l.after(time.Minute)
			l.tick()
			if l.r.Stage != pair.StageReady {
				t.Errorf("without the agent of b, the pair is %v", l.r.Stage)
			}
		})
	}
}

func TestAdoptionNeedsFreshProofAboutUnlistedMirror(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Restore{Generation: 1})
	replaced := func(r *pair.Report) { r.Epoch, r.EpochMirror = 2, "c" }
	l.sendReport("a", replaced)
	l.after(time.Minute)
	l.sendReport("b")
	l.wantEpoch("a", 1)
	l.sendReport("a", replaced)
	l.wantEpoch("a", 3)
}
