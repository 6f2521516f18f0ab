package pair_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

type reportChanges = []func(*pair.Report)

// holding gives a copy an exact history, as pairs of branch and offset.
func holding(ends ...uint64) func(*pair.Report) {
	return func(r *pair.Report) {
		r.Engine.History = &lineage.History{Exact: true}
		for i := 0; i < len(ends); i += 2 {
			r.Engine.History.Ends = append(r.Engine.History.Ends, lineage.Point{Branch: ends[i], Offset: ends[i+1]})
		}
	}
}

func with30Extra(r *pair.Report)    { r.Engine.History.Extra = 30 }
func orMore(r *pair.Report)         { r.Engine.History.Exact = false }
func afterPowerLoss(r *pair.Report) { r.Engine.Promotable = false }
func stoppedAt10(r *pair.Report)    { r.Engine.Stopped, r.Engine.Position = true, 10 }
func runningAt10(r *pair.Report)    { r.Engine.Position = 10 }
func withoutData(r *pair.Report)    { r.Engine = pair.Engine{Stopped: true} }
func inLaterEpoch(r *pair.Report)   { r.Followed++ }
func keepingCommits(r *pair.Report) { r.KeepsCommits = true }

// reportCutOff delivers the report of a standby that has lost its primary.
func (l *leader) reportCutOff(h pair.HostID, changes ...func(*pair.Report)) {
	cutOff := func(r *pair.Report) { r.Promise, r.HearsPartner, r.Engine.Following = 0, false, false }
	l.sendReport(h, append(reportChanges{withReplicaFields, cutOff}, changes...)...)
}

// runWithoutPrimary lets b and c report for some seconds, or until the epoch changes.
func (l *leader) runWithoutPrimary(seconds int, b, c uint64) {
	for epoch := l.r.Epoch; seconds > 0 && l.r.Epoch == epoch; seconds-- {
		l.after(time.Second)
		l.reportCutOff("b", holding(1, b))
		l.reportCutOff("c", holding(1, c))
	}
}

func TestRankCopies(t *testing.T) {
	for name, c := range map[string]struct {
		b, c reportChanges
		want string
	}{
		"equal":                    {reportChanges{holding(1, 90)}, reportChanges{holding(1, 90)}, "b c a"},
		"replica has more":         {reportChanges{holding(1, 50)}, reportChanges{holding(1, 90)}, "c b<c:40 a"},
		"rebooted with everything": {reportChanges{stoppedAt10, holding(1, 100)}, reportChanges{holding(1, 90)}, "b c<b:10 a"},
		"lower bound below":        {reportChanges{holding(1, 50), orMore}, reportChanges{holding(1, 90)}, "b?c c a"},
		"lower bound above":        {reportChanges{holding(1, 50)}, reportChanges{holding(1, 90), orMore}, "c b<c:40 a"},
		"power loss, below":        {reportChanges{stoppedAt10, afterPowerLoss}, reportChanges{holding(1, 90)}, "c b?c a"},
		"power loss, equal":        {reportChanges{holding(1, 90), orMore, afterPowerLoss}, reportChanges{holding(1, 90)}, "b c a"},
		"still catching up":        {reportChanges{holding(1, 50), inLaterEpoch}, reportChanges{holding(1, 90)}, "c b<c:40 a"},
		"longer abandoned branch":  {reportChanges{holding(1, 99)}, reportChanges{holding(1, 50, 2, 60), inLaterEpoch}, "c b<c:10 a"},
		"kept branch":              {reportChanges{holding(1, 50, 2, 99), inLaterEpoch}, reportChanges{holding(1, 60), keepingCommits}, "c b<c:10 a"},
		"no history, running":      {reportChanges{runningAt10}, nil, "c b<c:90 a"},
		"no history, stopped":      {reportChanges{stoppedAt10}, nil, "b?c c a"},
		"no history, later epoch":  {nil, reportChanges{runningAt10, inLaterEpoch}, "c b<c:0 a"},
		"empty mirror":             {reportChanges{withoutData}, reportChanges{holding(1, 90)}, "c?b b?c a"},
		"one history":              {reportChanges{stoppedAt10, holding(1, 120)}, nil, "b c<b:20 a"},
		"more in another domain":   {reportChanges{holding(1, 90)}, reportChanges{holding(1, 90), with30Extra}, "c b<c:30 a"},
		"domains and a position":   {reportChanges{holding(1, 90), with30Extra}, nil, "b c<b:20 a"},
		"another database":         {reportChanges{runningAt10}, reportChanges{func(r *pair.Report) { r.Engine.SystemID = "8" }}, "b c a"},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithSpare(t, "c")
			l.after(5 * time.Second)
			l.reportCutOff("b", c.b...)
			l.reportCutOff("c", c.c...)
			ranking := pair.RankCopies(l.r, l.w, l.now)
			var got []string
			for _, c := range ranking {
				text := string(c.Host)
				if c.Behind != "" {
					text += fmt.Sprintf("<%s:%d", c.Behind, c.Lacks)
				} else if c.Uncertain != "" {
					text += "?" + string(c.Uncertain)
				}
				got = append(got, text)
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			if got := ranking.Find("c").ReplicatedAgo; got != 5*time.Second {
				t.Errorf("c last replicated %v ago, want 5s", got)
			}
		})
	}
}

func TestRankedLossIsNoLowerBound(t *testing.T) {
	for want, changes := range map[uint64]reportChanges{0: {stoppedAt10}, 5: {stoppedAt10, holding(1, 95)}, 90: {runningAt10}} {
		l := leaderWithSpare(t, "c")
		l.after(5 * time.Second)
		for _, h := range []pair.HostID{"b", "c"} {
			l.reportCutOff(h, changes...)
			if plan, _ := pair.PlanForcedPromotion(l.r, l.w, h, l.now); plan.Impact.Log != want {
				t.Errorf("%s would lose %d, want %d", h, plan.Impact.Log, want)
			}
		}
	}
}

func TestRankedPromotion(t *testing.T) {
	force := pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}
	toSpare := pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true, HostsOff: []pair.HostID{"a"}}
	wantEnded := func(l *leader) {
		l.t.Helper()
		if l.wantEpoch("a", 1); l.r.Last == nil || l.r.Last.Reason != pair.ReasonBetterCopy {
			l.t.Errorf("the procedure ended with %+v", l.r.Last)
		}
	}
	for name, run := range map[string]func(*leader){
		"a lesser mirror is promoted only by name": func(l *leader) {
			l.runWithoutPrimary(5, 50, 90)
			wantRefusal(l.t, l.submitRequest(force), pair.ReasonBetterCopy)
			l.mustSubmit(pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a", Target: "b"})
			l.runWithoutPrimary(10, 50, 90)
			if l.wantEpoch("b", 2); !strings.Contains(fmt.Sprint(l.facts), "c has commits that b lacks") {
				l.t.Errorf("no event names the better copy: %v", l.facts)
			}
		},
		"a better copy appears meanwhile": func(l *leader) {
			l.runWithoutPrimary(5, 50, 50)
			l.mustSubmit(force)
			l.runWithoutPrimary(10, 50, 90)
			wantEnded(l)
		},
		"a new leader waits for the replica": func(l *leader) {
			l.mustSubmit(force)
			l.startTerm()
			l.reportCutOff("b", holding(1, 50), func(r *pair.Report) { r.PartnerReleased = 1 })
			l.runWithoutPrimary(1, 50, 90)
			wantEnded(l)
		},
		"the end of the mirror's data is awaited": func(l *leader) {
			l.mustSubmit(force)
			for range 8 {
				l.after(time.Second)
				l.reportCutOff("b", holding(1, 10), orMore)
				l.reportCutOff("c", holding(1, 90))
			}
			l.runWithoutPrimary(1, 50, 90)
			wantEnded(l)
		},
		"a running primary has more": func(l *leader) {
			force := pair.ForcedFailoverRequest{AcceptLoss: true}
			l.sendReport("a", withReplicaFields, holding(1, 100))
			l.runWithoutPrimary(1, 50, 50)
			wantRefusal(l.t, l.submitRequest(force), pair.ReasonBetterCopy)
			l.sendReport("b", withReplicaFields, holding(1, 50)) // it may catch up before a stops
			l.mustSubmit(force)
		},
		"an armed mirror lacks only what was never acknowledged": func(l *leader) {
			l.applyCommand(pair.Arm{Host: "a"})
			l.requestLease("a")
			l.runWithoutPrimary(1, 50, 90)
			l.mustSubmit(force)
			l.runWithoutPrimary(10, 50, 90)
			l.wantEpoch("b", 2)
		},
		"a campaign's choice is overtaken": func(l *leader) {
			l.runWithoutPrimary(5, 50, 90)
			chosen := toSpare
			chosen.Campaign, chosen.RequireBest = "site", true
			l.mustSubmit(chosen)
			l.runWithoutPrimary(5, 95, 90)
			wantEnded(l)
			wantRefusal(l.t, l.submitRequest(chosen), pair.ReasonBetterCopy)
		},
		"the living mirror stays": func(l *leader) {
			l.runWithoutPrimary(5, 50, 90)
			l.mustSubmit(toSpare)
			l.runWithoutPrimary(5, 50, 90)
			if l.wantEpoch("c", 2); l.r.Mirror != "b" {
				l.t.Errorf("the mirror is %s, want b", l.r.Mirror)
			}
		},
		"a spare replaces the host that is off at once": func(l *leader) {
			l.runWithoutPrimary(5, 90, 50)
			plan, _ := pair.PlanForcedPromotion(l.r, l.w, "", l.now)
			l.mustSubmit(force)
			l.runWithoutPrimary(10, 90, 50)
			for _, h := range []pair.HostID{"b", "b", "c"} {
				l.sendReport(h, withReplicaFields)
			}
			if l.r.Mirror != "c" || plan.Mirror != "c" {
				l.t.Errorf("the mirror is %s, and the plan named %s; want c", l.r.Mirror, plan.Mirror)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { run(leaderWithSpare(t, "c")) })
	}
}

func TestChoicesForKeptCommits(t *testing.T) {
	canReclone := func(r *pair.Report) { r.CanReclone = true }
	for _, c := range []struct {
		keeper  pair.HostID
		request pair.AdminRequest
	}{
		{"b", pair.ForcedFailoverRequest{Target: "b", AcceptLoss: true}}, {"b", pair.RecloneRequest{Host: "b"}},
		{"c", pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true}}, {"c", pair.RecloneRequest{Host: "c"}},
	} {
		l := leaderWithSpare(t, "c")
		l.mustSubmit(l.protectionRequest(pair.Protection{Strict: true}))
		if c.keeper == "c" {
			l.applyCommand(pair.Arm{Host: "a"})
		}
		reportAll := func(released protocol.Epoch) {
			for _, h := range []pair.HostID{"a", "b", "c"} {
				l.sendReport(h, withReplicaFields, canReclone, holding(1, 50, 2, 99), func(r *pair.Report) {
					if r.Released, r.Promise = released, 0; h == c.keeper {
						holding(1, 60)(r)
						r.KeepsCommits, r.Engine.Following = true, false
					}
				})
			}
		}
		l.requestLease("a")
		reportAll(0)
		if e := pair.EstimateOf(l.r, l.w, l.now, nil); e.Loss.Open == "" {
			t.Errorf("%s keeps commits, but the loss is stated as %v", c.keeper, e.Loss.AtLeast)
		}
		l.mustSubmit(c.request)
		if l.r.Procedure.Step != pair.StepClone {
			reportAll(1)
			l.wantEpoch(c.keeper, 2)
		}
	}
}

func TestNamingAnOlderPrimaryKeepsItsData(t *testing.T) {
	l := formedLeader(t)
	req := pair.PromoteReplicaRequest{Target: "a", AcceptLoss: true}
	wantRefusal(t, l.submitRequest(req), pair.ReasonAlreadyPrimary)
	l.sendReport("a", holding(1, 50), func(r *pair.Report) { r.Serving, r.LacksMark, r.Released = false, true, 1 })
	l.reportCutOff("b", holding(1, 90))
	if plan, bad := pair.PlanForcedPromotion(l.r, l.w, "a", l.now); bad != nil || plan.Further != "b" {
		t.Errorf("the dry run gives %+v, %v; want b as the better copy", plan, bad)
	}
	wantRefusal(t, l.submitRequest(pair.PromoteReplicaRequest{Target: "a"}), pair.ReasonLossNotAccepted)
	l.mustSubmit(req)
	l.wantEpoch("a", 2)
}

// TestRestartedMirrorGoesFirst: its loss is unknown, but only a replica that has more may take its place.
func TestRestartedMirrorGoesFirst(t *testing.T) {
	for replicaEnd, want := range map[uint64]bool{90: true, 95: false} {
		l := leaderWithSpare(t, "c")
		l.reportCutOff("b", holding(1, 90), func(r *pair.Report) { r.OnlyMarksChecked = true })
		l.reportCutOff("c", holding(1, replicaEnd))
		l.r.Right = pair.RightLeased
		if got := pair.RankCopies(l.r, l.w, l.now).Find("b"); got.Complete || got.PresumedComplete != want {
			t.Errorf("replica at %d: %+v", replicaEnd, got)
		}
		l.after(4 * time.Second)
		l.reportCutOff("b", holding(1, 90), func(r *pair.Report) { r.OnlyMarksChecked, r.Promise = true, time.Second })
		l.reportCutOff("c", holding(1, replicaEnd))
		bad := l.submitRequest(pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true, HostsOff: []pair.HostID{"a"}})
		if refused := bad != nil && strings.Contains(bad.Detail, "b was synchronous"); refused != want {
			t.Errorf("replica at %d: refusal %v", replicaEnd, bad)
		}
	}
}

// TestLagIsNoLossLimit: the primary counts the lag from what a mirror once confirmed, which may since have been
// replaced or restarted.
func TestLagIsNoLossLimit(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		l := armedLeader(t)
		l.applyCommand(pair.Expose{Host: "a"})
		l.sendReport("b", func(r *pair.Report) { r.OnlyMarksChecked = restarted })
		l.sendReport("a", func(r *pair.Report) {
			r.Serving, r.Released, r.Engine.Promotable = false, 1, false
			r.Engine.Commits, r.Engine.Lacks = "alone", 9*time.Second
		})
		if plan, _ := pair.PlanForcedPromotion(l.r, l.w, "b", l.now); plan.LossLimit != 0 || plan.Impact.Loss != 9*time.Second {
			t.Errorf("restarted %t: %+v", restarted, plan)
		}
	}
}
