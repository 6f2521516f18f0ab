package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// wantAdvice compares the steps, written as "code host>other". A "+" after other means that it has more, "-h" that h
// must be off, and a final "!" that the step may lose commits. It also checks that the pair accepts each request.
func (l *leader) wantAdvice(facts protocol.AdviceFacts, want ...string) {
	l.t.Helper()
	var got []string
	for _, a := range pair.Advise(l.r, l.w, l.now, facts) {
		text := strings.TrimSpace(string(a.Code) + " " + a.Host)
		if a.Other != "" {
			text += ">" + a.Other
		}
		if a.OtherHasMore {
			text += "+"
		}
		for _, h := range a.HostsOff {
			text += " -" + h
		}
		if !a.Lossless {
			text += "!"
		}
		got = append(got, text)
		if (a.Kind == protocol.AdviceRequest) != (a.Request != nil) {
			l.t.Errorf("%s is of kind %d, with the request %v", text, a.Kind, a.Request)
		}
		if trial := *l; a.Request != nil {
			trial.mustSubmit(a.Request)
		}
	}
	if strings.Join(got, ", ") != strings.Join(want, ", ") {
		l.t.Errorf("advice %q, want %q", got, want)
	}
}

var noFacts protocol.AdviceFacts

func notServing(r *pair.Report) { r.Serving, r.Engine.Stopped = false, true }

func refusingStart(r *pair.Report) {
	r.Serving, r.Engine.Stopped, r.Engine.Promotable, r.Engine.NotPromotable = false, true, false, "it has rebooted"
}

// positionedAt is the report of a host that has lost power, and cannot tell what its tables hold.
func positionedAt(timeline, position uint64) func(*pair.Report) {
	return func(r *pair.Report) { r.Engine.History, r.Engine.Timeline, r.Engine.Position = nil, timeline, position }
}

func markedAt(branch, offset uint64) func(*pair.Report) {
	return func(r *pair.Report) {
		r.Marks.Acknowledged = lineage.Mark{Epoch: 1, Point: lineage.Point{Branch: branch, Offset: offset}}
	}
}

func complaining(r *pair.Report) { r.Complaint, r.Engine.Following = "refused", false }

func TestAdviceForMirror(t *testing.T) {
	armedLeader(t).wantAdvice(noFacts)

	l := formedLeader(t)
	l.wantAdvice(noFacts, "await_catch_up b")
	l.reportCutOff("b")
	l.wantAdvice(noFacts, "fix_replication b")
	l.wantAdvice(protocol.AdviceFacts{Working: []string{"b"}}, "await_catch_up b")
	l.sendReport("b", complaining)
	l.wantAdvice(noFacts, "fix_error b")
	l.after(5 * time.Second)
	l.sendReport("a", func(r *pair.Report) { r.MirrorOptional = true })
	l.wantAdvice(noFacts, "bring_back_standby b")
	l.wantAdvice(protocol.AdviceFacts{Drained: []string{"b"}}, "end_drain b")
	l.mustSubmit(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
	l.wantAdvice(noFacts, "bring_back_standby b", "resume")
	l.sendReports("b")
	l.wantAdvice(noFacts, "resume")

	l = armedLeader(t)
	l.startTerm()
	l.wantAdvice(noFacts, "await_reports a")
	l.sendReports("a")
	l.wantAdvice(noFacts, "await_reports b")
}

func TestAdviceForWaitingCommits(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.mustSubmit(l.protectionRequest(pair.Protection{Strict: true}))
	l.sendAllReports()
	l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.CommitsWait = true })
	l.reportCutOff("b")
	cloning := protocol.AdviceFacts{Working: []string{"b"}}
	l.wantAdvice(cloning, "await_catch_up b", "replace_mirror c", "end_strict")
	cloning.CloneBlocked = true
	l.reportCutOff("c")
	l.wantAdvice(cloning, "end_strict")
}

func TestAdviceForLostPrimary(t *testing.T) {
	l := armedLeader(t)
	l.after(5 * time.Second)
	l.wantAdvice(noFacts, "bring_back_primary a", "bring_back_synchronous b")
	l.sendReports("b")
	l.wantAdvice(noFacts, "fix_connection a>b")
	l.sendReport("b", func(r *pair.Report) { r.HearsPartner = false })
	l.wantAdvice(noFacts, "await_failover b", "bring_back_primary a")
	l.sendReport("b", func(r *pair.Report) { r.HearsPartner, r.Engine.LossBound = false, time.Second })
	l.wantAdvice(noFacts, "await_failover b!", "bring_back_primary a")
	l.sendReport("b", func(r *pair.Report) { r.HearsPartner, r.Engine.NotReady = false, "no disk space" })
	l.wantAdvice(noFacts, "await_failover_attempt b", "bring_back_primary a")
	l.reportCutOff("b", afterPowerLoss)
	l.wantAdvice(noFacts, "bring_back_primary a", "fix_promotion b")

	l = formedLeader(t)
	l.r.Members[0].LinkAddress = "" // a has yet to learn of a new mirror
	l.after(5 * time.Second)
	l.reportCutOff("b")
	l.wantAdvice(noFacts, "bring_back_primary a", "check_promotion b")

	l = leaderWithSpare(t, "c")
	l.runWithoutPrimary(5, 90, 80)
	l.wantAdvice(noFacts, "bring_back_primary a", "consider_promotion b -a!")
	l.runWithoutPrimary(1, 90, 95)
	l.wantAdvice(noFacts, "bring_back_primary a", "consider_promotion c -a!")
	l.after(5 * time.Second)
	l.reportCutOff("c", holding(1, 95))
	l.wantAdvice(noFacts, "bring_back_primary a", "bring_back_lagging b", "consider_promotion c -a -b!")
}

func TestAdviceForStoppedPrimary(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", notServing)
	l.wantAdvice(noFacts, "await_recovery a>b", "fix_database a")

	l = formedLeader(t)
	l.sendReport("a", notServing)
	l.wantAdvice(noFacts, "fix_database a", "consider_promotion b!")
	l.wantAdvice(protocol.AdviceFacts{Working: []string{"a"}}, "await_start a", "fix_database a", "consider_promotion b!")
}

// The remedy of a primary that refuses to start may be to accept a loss, so the advice must name a better copy.
func TestAdviceForRefusedStart(t *testing.T) {
	for name, tt := range map[string]struct {
		primary, mirror reportChanges
		want            []string
	}{
		"promotable mirror with more": {
			reportChanges{holding(1, 60), orMore}, reportChanges{holding(1, 90)}, []string{"fix_start a>b+", "promote b!"}},
		"promotable mirror with less": {
			reportChanges{holding(1, 90)}, reportChanges{holding(1, 60)}, []string{"fix_start a>b", "promote b!"}},
		"unfit mirror with more": {
			reportChanges{holding(1, 60), orMore}, reportChanges{holding(1, 90), refusingStart}, []string{"fix_better_mirror b>a"}},
		"unfit mirror with an unknown end": {
			reportChanges{holding(1, 90)}, reportChanges{holding(1, 60), orMore, refusingStart}, []string{"fix_start_alone a>b"}},
		"unfit mirror with less": {
			reportChanges{holding(1, 90)}, reportChanges{holding(1, 60), refusingStart}, []string{"fix_start_alone a"}},
		"both have only a position": {
			reportChanges{positionedAt(1, 40)}, reportChanges{positionedAt(2, 90), markedAt(2, 80), refusingStart},
			[]string{"fix_better_mirror b>a"}},
		"only the primary has no history": {
			reportChanges{positionedAt(1, 40)}, reportChanges{holding(1, 50, 2, 90), markedAt(2, 80)},
			[]string{"fix_start a>b+", "promote b!"}},
		"other GTID domains raise the primary's position above the mark": {
			reportChanges{withReplicaFields, positionedAt(2, 500)},
			reportChanges{positionedAt(2, 590), markedAt(2, 80), refusingStart}, []string{"fix_better_mirror b>a"}},
		"abandoned commits, and no mark since the promotion": {
			reportChanges{withReplicaFields, holding(1, 50, 2, 60), orMore},
			reportChanges{positionedAt(1, 90), markedAt(1, 50), refusingStart}, []string{"fix_start_alone a>b"}},
		"further on the same branch, and no mark since the promotion": {
			reportChanges{withReplicaFields, holding(1, 50, 2, 60), orMore},
			reportChanges{positionedAt(2, 90), markedAt(1, 50), refusingStart}, []string{"fix_better_mirror b>a"}},
		"the mirror has a lower position": {
			reportChanges{positionedAt(1, 70)}, reportChanges{positionedAt(2, 60), markedAt(2, 80), refusingStart},
			[]string{"fix_start_alone a>b"}},
		"the primary's position is unknown": {
			reportChanges{positionedAt(0, 0), withReplicaFields}, reportChanges{holding(1, 60), markedAt(1, 80)},
			[]string{"fix_start a>b", "promote b!"}},
		"abandoned commits, and only a position": {
			reportChanges{positionedAt(2, 80)}, reportChanges{positionedAt(1, 90), markedAt(2, 80), refusingStart},
			[]string{"fix_start_alone a>b"}},
		"former primary with abandoned commits": {
			reportChanges{holding(1, 50, 2, 60), withReplicaFields, inLaterEpoch}, reportChanges{holding(1, 90), refusingStart},
			[]string{"fix_start_alone a"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := formedLeader(t)
			l.sendReport("a", append(tt.primary, refusingStart)...)
			l.reportCutOff("b", tt.mirror...)
			l.wantAdvice(noFacts, tt.want...)
		})
	}
}

func TestAdviceForOlderData(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("a", holding(1, 50), lackingMark, steppedDown)
	l.reportCutOff("b", holding(1, 90))
	l.wantAdvice(noFacts, "bring_back_disks a", "promote b!", "keep_older_primary a!")
	incomplete := func(host string) protocol.AdviceFacts { return protocol.AdviceFacts{BinlogIncomplete: []string{host}} }
	l.wantAdvice(incomplete("a"), "bring_back_disks a", "keep_older_primary a>b!", "promote b!")
	l.wantAdvice(incomplete("b"), "bring_back_disks a", "promote b!", "keep_older_primary a!")
	l.reportCutOff("b", holding(1, 90), afterPowerLoss)
	l.wantAdvice(noFacts, "bring_back_disks a", "fix_best_copy b", "keep_older_primary a!")
	l.wantAdvice(incomplete("a"), "bring_back_disks a", "keep_older_primary a>b!", "fix_best_copy b")
	l.reportCutOff("b", withoutData)
	l.wantAdvice(noFacts, "bring_back_disks a", "check_disk b", "keep_older_primary a!")
	l.after(5 * time.Second)
	l.sendReport("a", holding(1, 50), lackingMark, steppedDown)
	l.wantAdvice(noFacts, "bring_back_disks a", "bring_back_copy b", "keep_older_primary a!")

	l = armedLeader(t)
	l.reportCutOff("b", lackingMark)
	l.wantAdvice(noFacts, "await_catch_up b")
	l.after(5 * time.Second)
	l.reportCutOff("b", lackingMark)
	l.wantAdvice(noFacts, "bring_back_disks a", "promote b!")

	l = armedLeader(t)
	l.reportCutOff("b", holding(1, 90), afterPowerLoss)
	l.sendReport("a", holding(1, 50), lackingMark, steppedDown)
	l.wantAdvice(incomplete("a"), "bring_back_disks a", "fix_best_copy b", "keep_older_primary a!")

	l = formedLeader(t)
	l.sendReport("a", withReplicaFields, holding(1, 50, 2, 99))
	l.reportCutOff("b", holding(1, 60), keepingCommits)
	l.wantAdvice(noFacts, "reclone_keeper b!", "promote_keeper b!")
	l.reportCutOff("b", holding(1, 60), keepingCommits, func(r *pair.Report) { r.CanReclone = false })
	l.wantAdvice(noFacts, "fix_reclone b", "promote_keeper b!")
}

func TestAdviceDuringOperations(t *testing.T) {
	l := formedLeader(t)
	l.sendAllReports()
	l.mustSubmit(pair.RecloneRequest{Host: "b"})
	l.wantAdvice(noFacts, "await_procedure")
	l.after(5 * time.Second)
	l.wantAdvice(noFacts, "bring_back_primary a", "bring_back_lagging b")
	l.sendReport("a", withReplicaFields)
	l.wantAdvice(noFacts, "bring_back_standby b")

	l = drillingLeader(t, pair.DegreePlug)
	l.after(5 * time.Second)
	l.wantAdvice(noFacts, "await_drill a>b")
	l.after(time.Minute)
	l.wantAdvice(noFacts, "bring_back_primary a", "bring_back_synchronous b")
}

func TestAdviceForRecordBehindHosts(t *testing.T) {
	for primary, want := range map[pair.HostID]string{"b": "await_break_glass!", "removed": "check_witness"} {
		l := armedLeader(t)
		l.after(5 * time.Second)
		l.reportCutOff("b", func(r *pair.Report) { r.Override, r.Epoch, r.EpochPrimary = true, 2000001, string(primary) })
		l.wantAdvice(noFacts, want)
	}

	l := armedLeader(t)
	l.r.Stage = pair.StageRestored
	l.startTerm()
	l.sendReports("a")
	l.wantAdvice(noFacts, "bring_back_host b")
	l.after(5 * time.Second)
	l.sendReports("a")
	l.wantAdvice(noFacts, "bring_back_host b", "adopt_without_host b!")
	l.sendReport("b", func(r *pair.Report) { r.FileKnown, r.Epoch = false, 0 })
	l.wantAdvice(noFacts, "check_adoption", "adopt_without_file b!")
	l.sendReport("c", func(r *pair.Report) { r.Epoch, r.EpochPrimary = 5, "c" })
	l.wantAdvice(noFacts, "add_host c")
	l.mustSubmit(pair.WaiveEpochFileRequest{Host: "c"})
	l.wantAdvice(noFacts, "check_adoption", "adopt_without_file b!")
}

// Listings ask for the advice of thousands of pairs, most of them healthy.
func TestAdviceForHealthyPairIsCheap(t *testing.T) {
	l := armedLeader(t)
	advise := testing.AllocsPerRun(10, func() { pair.Advise(l.r, l.w, l.now, noFacts) })
	if condition := testing.AllocsPerRun(10, func() { pair.ConditionOf(l.r, l.w, l.now, nil) }); advise > condition {
		t.Errorf("the advice takes %v allocations, and the condition only %v", advise, condition)
	}
}

func TestAdviceForStartingAgent(t *testing.T) {
	for _, h := range []pair.HostID{"a", "b"} {
		l := formedLeader(t)
		l.sendReport(h, func(r *pair.Report) { r.Starting, r.Serving, r.Engine = true, false, pair.Engine{Stopped: true} })
		l.wantAdvice(noFacts, "await_reports "+string(h))
	}
}

func TestAdviceWhileForming(t *testing.T) {
	l := newLeader(t)
	l.after(time.Minute)
	l.sendReports("a")
	l.wantAdvice(noFacts, "bring_back_host b")
}

func TestAdviceForKeeperThatCannotTakeOver(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.sendReport("c", withReplicaFields, keepingCommits)
	l.armAgain()
	l.sendReport("c", withReplicaFields, keepingCommits)
	if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Protection != pair.ProtectionAtRisk {
		t.Errorf("the condition is %+v", c)
	}
	l.after(time.Minute)
	l.reportCutOff("c", keepingCommits, afterPowerLoss)
	l.wantAdvice(noFacts, "bring_back_host a", "fix_reclone c", "fix_best_copy c")
	l.r.Mode = pair.ModeManual
	l.reportCutOff("b")
	l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.LacksMark, r.Serving = true, false })
	l.wantAdvice(noFacts, "fix_reclone c", "fix_best_copy c", "promote b!")
}

func TestAdviceNamesTheErrorThatAProcedureWaitsFor(t *testing.T) {
	l := leaderRunning(t, pair.KindUpgrade, pair.StepArm, "a")
	l.wantAdvice(noFacts, "await_procedure")
	l.sendReport("b", withReplicaFields, complaining)
	if steps := pair.Advise(l.r, l.w, l.now, noFacts); steps[0].Code != protocol.AdviseFixError {
		t.Errorf("got %+v", steps)
	}
	l.wantAdvice(protocol.AdviceFacts{Working: []string{"b"}}, "await_procedure")
	l.sendReport("b", withReplicaFields, complaining, func(r *pair.Report) { r.Starting = true })
	l.wantAdvice(noFacts, "await_procedure")
}

func TestKnownLoss(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Engine.Durability.Add("binlog_filter", true, "a filter") })
	l.wantAdvice(noFacts, "fix_known_loss a")

	// The primary has not heard of the mirror's warning, so the pair is still armed.
	l = armedLeader(t)
	filtered := func(r *pair.Report) { r.Engine.Durability.Add("replication_filter", true, "a filter") }
	l.sendReport("b", filtered)
	refuses := func(p pair.Precondition) bool { return !p.OK && p.Reason == pair.ReasonLossNotExcluded }
	if v := pair.FailoverVerdict(l.r, l.w, l.now); !slices.ContainsFunc(v.Preconditions, refuses) {
		t.Errorf("the verdict is %+v, want a refusal with %s", v, pair.ReasonLossNotExcluded)
	}
}
