package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func withFindings(findings protocol.DurabilityFindings) func(*pair.Report) {
	return func(r *pair.Report) { r.Engine.Durability = findings }
}

// TestWarningMakesLossUnknown checks that estimate, ranking and dry run agree.
func TestWarningMakesLossUnknown(t *testing.T) {
	lowered, filter := withFindings(protocol.DurabilityFindings{Unconfirmed: "lowered"}), withFindings(protocol.DurabilityFindings{Unreplicated: "filter"})
	crashed := func(r *pair.Report) { r.Serving, r.Engine.Stopped = false, true }
	handedOver := func(r *pair.Report) { crashed(r); r.Released, r.ReleasedEverything = 1, true }
	awaitsCheck := withFindings(protocol.DurabilityFindings{Unconfirmed: "no check", AwaitsCheck: true})
	otherCheckFails := func(r *pair.Report) { r.Engine.Primary, r.Engine.Durability.Unchecked = true, true }
	type reports []func(*pair.Report)
	for name, tt := range map[string]struct {
		host    pair.HostID
		reports reports
		want    string
	}{
		"on the primary":          {"a", reports{lowered}, "from a: lowered"},
		"on the mirror":           {"b", reports{filter}, "from b: filter"},
		"checks fail":             {"a", reports{withFindings(protocol.DurabilityFindings{Unchecked: true, Failing: "stale"})}, "stale"},
		"withdrawn":               {"a", reports{lowered, withFindings(protocol.DurabilityFindings{})}, ""},
		"before a crash":          {"a", reports{lowered, crashed}, "lowered"},
		"before checks failed":    {"a", reports{lowered, otherCheckFails}, "lowered"},
		"checked at last":         {"a", reports{awaitsCheck, otherCheckFails}, ""},
		"never checked":           {"a", reports{awaitsCheck, crashed, crashed}, "no check"},
		"cured by a handover":     {"a", reports{lowered, handedOver}, ""},
		"not cured by a handover": {"a", reports{filter, handedOver}, "filter"},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			for _, report := range tt.reports {
				l.sendReport(tt.host, report)
			}
			unknown := tt.want != ""
			if open := pair.EstimateOf(l.r, l.w, l.now, nil).Loss.Open; !strings.Contains(open, tt.want) || (open != "") != unknown {
				t.Errorf("the estimate is open because of %q, want %q", open, tt.want)
			}
			if c := pair.RankCopies(l.r, l.w, l.now).Find("b"); c.Complete == unknown || c.PresumedComplete != unknown {
				t.Errorf("the mirror is ranked as %+v", c)
			}
			if plan, _ := pair.PlanForcedPromotion(l.r, l.w, "b", l.now); plan.Impact.LossMore != unknown {
				t.Errorf("the dry run states %+v", plan.Impact)
			}
		})
	}
}

func TestRejoinConfirmsTheLoss(t *testing.T) {
	examined := func(epoch uint64) func(*pair.Report) {
		return func(r *pair.Report) { r.Examination = lineage.Examination{Epoch: epoch} }
	}
	for name, tt := range map[string]struct {
		rejoin []func(*pair.Report)
		want   bool
	}{
		"examined":          {[]func(*pair.Report){examined(2)}, true},
		"waiting commits":   {[]func(*pair.Report){examined(2), func(r *pair.Report) { r.Examination.Waiting = 3 }}, true},
		"a second rejoin":   {rejoin: []func(*pair.Report){examined(2), func(r *pair.Report) { r.Examination.Followed = 2 }}},
		"only replicating":  {},
		"an earlier rejoin": {rejoin: []func(*pair.Report){examined(1)}},
		"checks pending":    {rejoin: []func(*pair.Report){examined(2), withFindings(protocol.DurabilityFindings{Unchecked: true})}},
		"with a filter":     {rejoin: []func(*pair.Report){examined(2), withFindings(protocol.DurabilityFindings{Unreplicated: "filter"})}},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			for range 10 {
				l.after(500 * time.Millisecond)
				l.sendReport("b", func(r *pair.Report) { r.Promise, r.HearsPartner = 0, false })
			}
			if detail := l.r.Last.Detail; !strings.HasSuffix(detail, "; no loss is known") {
				t.Errorf("before the rejoin: %s", detail)
			}
			l.sendReport("a", tt.rejoin...)
			if c := l.r.Cost; c.Examined != tt.want || c.LossMore {
				t.Errorf("after the rejoin: %+v", c)
			}
		})
	}
}

func TestRestoredRecordProvesNoLoss(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Restore{Generation: 1})
	l.sendReport("b")
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; !strings.Contains(got.Open, "restored") {
		t.Errorf("got %+v", got)
	}
}

// Without replicas, a later rejoin cannot tell whether an earlier one has replaced the data.
func TestLaterEpochConfirmsNothing(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Promote{To: "b", Procedure: "f1", Impact: &pair.Impact{Former: "a", FormerEpoch: 1}})
	l.applyCommand(pair.EndProcedure{ID: "f1", Done: true})
	l.applyCommand(pair.Reinstate{})
	l.sendReport("b")
	for _, followed := range []uint64{0, 1} {
		l.sendReport("a", func(r *pair.Report) { r.Examination = lineage.Examination{Epoch: 3, Followed: followed} })
		if l.r.Cost.Examined != (followed == 1) {
			t.Errorf("followed in epoch %d: %+v", followed, l.r.Cost)
		}
	}
}

// A former primary may have booted from an older disk, although its report still calls it the primary.
func TestRestartedFormerPrimaryProvesNothing(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Serving, r.OnlyMarksChecked = false, true })
	l.applyCommand(pair.Promote{To: "b", Procedure: "f1", Impact: &pair.Impact{}})
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; !strings.Contains(got.Open, "a has stopped or restarted") {
		t.Errorf("got %+v", got)
	}
}

func TestWaitingInEarlierEpochProvesNothing(t *testing.T) {
	l := armedLeader(t)
	l.pauseSynchronous()
	l.applyCommand(pair.Reinstate{})
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; !strings.Contains(got.Open, "not known to have caught up") {
		t.Errorf("got %+v", got)
	}
}

// A handover proves what the mirror had at that moment. After a restart, only its data can show that it still has that.
func TestRestartAfterHandover(t *testing.T) {
	at := func(offset uint64) lineage.Point { return lineage.Point{Branch: 1, Offset: offset} }
	for name, tt := range map[string]struct {
		history *lineage.History
		proved  bool
	}{
		"it has the last mark":  {&lineage.History{Ends: []lineage.Point{at(100)}}, true},
		"its disk is older":     {&lineage.History{Ends: []lineage.Point{at(20)}}, false},
		"its data was not read": {},
	} {
		t.Run(name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReport("a", func(r *pair.Report) {
				r.Serving, r.Released, r.ReleasedEverything = false, 1, true
				r.Marks.Acknowledged = lineage.Mark{Epoch: 1, Point: at(100)}
			})
			l.sendReport("b", func(r *pair.Report) {
				r.OnlyMarksChecked, r.HearsPartner, r.Engine.History, r.TermHeard = true, true, tt.history, 0
			})
			if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; l.r.Primary != "a" || (got.Open == "") != tt.proved {
				t.Errorf("primary %s, loss %+v", l.r.Primary, got)
			}
		})
	}
}

func TestUnseenReleaseOfCommitsProvesNothing(t *testing.T) {
	l := armedLeader(t)
	l.pauseSynchronous()
	l.sendReport("a", atPosition, func(r *pair.Report) { r.Engine.Commits, r.Engine.Lacks = "held", time.Second })
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; !strings.Contains(got.Open, "not known to have caught up") {
		t.Errorf("got %+v", got)
	}
}

func TestMirrorWithoutItsFileProvesNothing(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", func(r *pair.Report) {
		r.Marks.Acknowledged = lineage.Mark{Epoch: 1, Point: lineage.Point{Branch: 1, Offset: 100}}
	})
	l.sendReport("b", func(r *pair.Report) { r.FileKnown, r.Epoch = false, 0 })
	if got := pair.EstimateOf(l.r, l.w, l.now, nil).Loss; got.Open == "" {
		t.Errorf("got %+v", got)
	}
}
