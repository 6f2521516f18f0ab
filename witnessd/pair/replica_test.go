package pair_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// withReplicaFields completes a healthy report for a pair with replicas. Host s is in the south, all others are in the
// north.
func withReplicaFields(r *pair.Report) {
	r.StopsIfFrozen, r.Sole, r.Followed, r.PrimaryPosition = true, true, r.Epoch, 100
	r.Engine.MaxReplicas, r.Engine.Position, r.Engine.Run = pair.MaximumReplicas, 100, "1"
	r.Lag.Replayed = time.Second
	r.CanReclone, r.CanUpgrade = true, true
	if r.Member.Place = "site=north"; r.Host == "s" {
		r.Member.Place = "site=south"
	}
}

func (l *leader) sendAllReports() {
	for _, m := range l.r.Hosts() {
		l.sendReport(l.r.Primary, withReplicaFields)
		l.sendReport(m.Host, withReplicaFields)
	}
}

func (l *leader) spareRequest(h pair.HostID) pair.AddReplicaRequest {
	report := l.buildReport(h)
	withReplicaFields(&report)
	return pair.AddReplicaRequest{Replica: pair.Replica{Member: report.Member, Spare: true}, Report: &report}
}

func (l *leader) protectionRequest(p pair.Protection) pair.CommandRequest {
	policy := l.r.Policy
	policy.Protection = p
	return pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}}
}

// leaderWithSpare leads an exposed pair with one healthy spare.
func leaderWithSpare(t *testing.T, h pair.HostID) *leader {
	t.Helper()
	l := formedLeader(t)
	l.sendAllReports()
	l.mustSubmit(l.spareRequest(h))
	l.sendAllReports()
	return l
}

func TestAddReplicaRefusals(t *testing.T) {
	type request = pair.AddReplicaRequest
	for name, c := range map[string]struct {
		change func(*leader, *request)
		want   pair.Reason
	}{
		"valid":            {func(*leader, *request) {}, pair.ReasonNone},
		"the mirror":       {func(_ *leader, q *request) { q.Replica.Host = "b" }, pair.ReasonBadSpec},
		"invalid name":     {func(_ *leader, q *request) { q.Replica.Host = "d e" }, pair.ReasonBadSpec},
		"delayed spare":    {func(_ *leader, q *request) { q.Replica.Delay = time.Hour }, pair.ReasonBadSpec},
		"negative delay":   {func(_ *leader, q *request) { q.Replica.Delay = -1 }, pair.ReasonBadSpec},
		"second instance":  {func(_ *leader, q *request) { q.Replica.Host, q.Replica.Instance = "c", "x" }, pair.ReasonHostConflict},
		"no agent":         {func(_ *leader, q *request) { q.Report = nil }, pair.ReasonHostSilent},
		"another engine":   {func(_ *leader, q *request) { q.Report.Member.Engine = "x" }, pair.ReasonBadSpec},
		"another database": {func(_ *leader, q *request) { q.Report.Engine.SystemID = "8" }, pair.ReasonForeignData},
		"new leader":       {func(l *leader, _ *request) { l.startTerm() }, pair.ReasonHostSilent},
		"mirror lacks slots": {func(l *leader, _ *request) {
			l.sendReport("b", withReplicaFields, func(r *pair.Report) { r.Engine.MaxReplicas = 1 })
		}, pair.ReasonNoReplicaSupport},
		"too many": {func(l *leader, _ *request) {
			for i := 1; i < pair.MaximumReplicas; i++ {
				l.mustSubmit(l.spareRequest(pair.HostID(fmt.Sprint("r", i))))
			}
		}, pair.ReasonBadSpec},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithSpare(t, "c")
			req := l.spareRequest("d")
			c.change(l, &req)
			wantRefusal(t, l.submitRequest(req), c.want)
		})
	}
}

func TestExchangeRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pair.Report)
		want   pair.Reason
	}{
		"valid":          {func(*pair.Report) {}, pair.ReasonNone},
		"not streaming":  {func(r *pair.Report) { r.Engine.Following = false }, pair.ReasonNotFollowing},
		"never compared": {func(r *pair.Report) { r.Followed = 0 }, pair.ReasonNotFollowing},
		"bytes behind":   {func(r *pair.Report) { r.PrimaryPosition += 17 << 20 }, pair.ReasonReplicaBehind},
		"seconds behind": {func(r *pair.Report) { r.Lag.Replayed = time.Minute }, pair.ReasonReplicaBehind},
		"lag unknown":    {func(r *pair.Report) { r.HearsPartner = false }, pair.ReasonReplicaBehind},
		"replay unknown": {func(r *pair.Report) { r.Lag.Replayed = 0 }, pair.ReasonReplicaBehind},
		"drained":        {func(r *pair.Report) { r.Drained = true }, pair.ReasonNotPromotable},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderWithSpare(t, "c")
			l.sendReport("c", withReplicaFields, c.change)
			wantRefusal(t, l.submitRequest(pair.ExchangeRequest{Host: "c"}), c.want)
		})
	}
}

func TestLagLimitFitsTheEngine(t *testing.T) {
	for engine, want := range map[string]string{
		"postgres": "c is more than 16 MB or 30s behind", "mariadb": "c is more than 30s behind",
	} {
		l := leaderWithSpare(t, "c")
		l.sendReport("c", withReplicaFields, func(r *pair.Report) { r.Member.Engine, r.Lag.Replayed = engine, time.Minute })
		if got := pair.ReplicaVerdict(l.r, l.w, "c", l.now).Refusal(); got == nil || got.Detail != want {
			t.Errorf("%s: got %v, want %q", engine, got, want)
		}
	}
}

func TestLastCopyStaysInThePair(t *testing.T) {
	for name, tt := range map[string]struct {
		primary pair.Engine
		refused bool
	}{
		"no data":   {pair.Engine{Stopped: true}, true},
		"with data": {pair.Engine{Stopped: true, SystemID: "1"}, false},
	} {
		l := newLeader(t)
		l.r = soleRecord()
		l.sendReport("a", func(r *pair.Report) { r.Serving, r.Engine = false, tt.primary })
		l.after(time.Minute) // The operator has stopped that agent.
		bad := l.submitRequest(pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}})
		if refused := bad != nil; refused != tt.refused || refused && bad.Reason != pair.ReasonNotServing {
			t.Errorf("%s: refusal %v", name, bad)
		}
	}
}

// TestDroppedDuplicateIsNotedAgain: the witness cannot tell which command was dropped.
func TestDroppedDuplicateIsNotedAgain(t *testing.T) {
	l := leaderWithSpare(t, "s")
	l.sendReport("s", withReplicaFields, func(r *pair.Report) { r.Incarnation = "original" })
	reportCopy := func() int {
		l.sendReport("s", withReplicaFields, func(r *pair.Report) { r.Incarnation, r.Duplicate = "copy", true })
		return len(l.factsOf(pair.FactDuplicateHost))
	}
	if first, second := reportCopy(), reportCopy(); first != 1 || second != 1 {
		t.Fatalf("%d events, and then %d", first, second)
	}
	if l.step(pair.Dropped{}); reportCopy() != 2 {
		t.Error("the copy was not noted again")
	}
}

func TestRemedyNamesTheInvalidSetting(t *testing.T) {
	l := leaderWithSpare(t, "s")
	impatient := l.r.Policy
	impatient.Health.MirrorLagTimeout = time.Millisecond
	for want, req := range map[string]pair.CommandRequest{
		"--mirror-lag-timeout": {Body: pair.SetPolicy{Policy: impatient}},

		"--site-failover": l.protectionRequest(pair.Protection{SiteLimit: time.Second}),
		"--spare-after":   l.protectionRequest(pair.Protection{SpareAfter: time.Second}),
		"profile":         {Body: pair.SetPolicy{}},
	} {
		if got := l.submitRequest(req); got == nil || !strings.Contains(got.Do, want) {
			t.Errorf("got %+v, want a remedy with %s", got, want)
		}
	}
}

func TestReplicaRequestRefusals(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.mustSubmit(l.protectionRequest(pair.Protection{Strict: true}))
	l.after(4 * time.Second)
	l.sendReport("c", withReplicaFields, func(r *pair.Report) { r.HearsPartner = false })
	off := func(hosts ...pair.HostID) pair.AdminRequest {
		return pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true, HostsOff: hosts}
	}
	for _, c := range []struct {
		req  pair.AdminRequest
		want pair.Reason
	}{
		{pair.CommandRequest{Body: pair.RemoveReplica{Host: "b"}}, pair.ReasonBadSpec},
		{pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "d", Instance: "db"}}}, pair.ReasonBadSpec},
		{l.protectionRequest(pair.Protection{SiteLimit: time.Minute}), pair.ReasonBadSpec},
		{l.protectionRequest(pair.Protection{SpareAfter: time.Second}), pair.ReasonBadSpec},
		{pair.SwitchoverRequest{Target: "c"}, pair.ReasonBadSpec},
		{pair.ExchangeRequest{Host: "c"}, pair.ReasonNotServing},
		{pair.DrillRequest{Degree: pair.DegreePlug}, pair.ReasonStrict},
		{pair.PromoteReplicaRequest{Target: "b"}, pair.ReasonBadSpec},
		{pair.PromoteReplicaRequest{Target: "c"}, pair.ReasonLossNotAccepted},
		{off("a"), pair.ReasonHostOffUnconfirmed},
		{off("a", "b", "x"), pair.ReasonBadSpec},
		{off("a", "b", "c"), pair.ReasonPrimaryHeard},
	} {
		l.proposed = nil
		if got := l.submitRequest(c.req); got == nil || got.Reason != c.want || len(l.proposed) > 0 {
			t.Errorf("%+v: got %v after proposing %v, want %s", c.req, got, l.proposed, c.want)
		}
	}
	l.mustSubmit(off("a", "b"))
}

func TestReplicaTakesNoPartInDrills(t *testing.T) {
	r := leaderWithSpare(t, "c").r
	r.Drill = &pair.Drill{Degree: pair.DegreePlug, Step: pair.DrillAway, Epoch: r.Epoch, Home: "a", Writer: "b"}
	if a, c := r.DrillTaskOf("a"), r.DrillTaskOf("c"); a != pair.TaskFall || c != pair.TaskNone {
		t.Errorf("the primary has task %v and the replica %v", a, c)
	}
}

func TestStrictPairGetsItsFirstReplicaWithoutAMirror(t *testing.T) {
	l := formedLeader(t)
	l.sendAllReports()
	l.mustSubmit(l.protectionRequest(pair.Protection{Strict: true}))
	l.startTerm()
	l.sendReport("a", withReplicaFields)
	l.mustSubmit(l.spareRequest("c"))
}

func TestPredictionWhileAStrictPairsMirrorReturns(t *testing.T) {
	for name, tt := range map[string]struct {
		mirror reportChanges
		lost   pair.HostID
		want   pair.Fate
	}{
		"it catches up":   {want: pair.FateUnknown},
		"it has an error": {mirror: reportChanges{complaining}, want: pair.FateDown},
		"it is lost":      {lost: "b", want: pair.FateDown},
	} {
		l := formedLeader(t)
		l.r.Policy.Strict = true
		l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.CommitsWait = true })
		l.sendReport("b", append(tt.mirror, withReplicaFields)...)
		got := pair.Predict(l.r, l.w, l.now, pair.Lost{Hosts: map[pair.HostID]bool{tt.lost: true}})
		if got.Fate != tt.want || got.Reason != pair.ReasonStrict {
			t.Errorf("%s: predicted %+v, want fate %d", name, got, tt.want)
		}
	}
}

func TestReplicaRestartHoldsNothingUp(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.mustSubmit(pair.RestartRequest{Replica: "c"})
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, l.r.Revision })
	l.sendReport("a", func(r *pair.Report) { r.AskSwitchover = true })
	if p := l.r.Procedure; !l.r.Armed() || p == nil || p.Kind != pair.KindSwitchover {
		t.Errorf("right is %v, procedure %+v", l.r.Right, p)
	}
}

func TestOldBreakGlassOfAReplicaIsOverruled(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.after(4 * time.Second)
	l.sendReport("b", withReplicaFields)
	l.sendReport("c", brokeGlass)
	l.wantEpoch("a", 1) // the mirror's report may be an old one
	l.after(time.Second)
	l.sendReport("b", withReplicaFields)
	l.wantEpoch("a", 1001)
}

// tickUntilProposal ticks for at most one lease. leader.step checks that no tick acts before Due.
func tickUntilProposal[T pair.Body](l *leader) {
	l.t.Helper()
	if proposedAny[T](l) {
		l.t.Fatalf("%T was proposed too early", *new(T))
	}
	for end := l.now.Add(l.r.Policy.Lease); !proposedAny[T](l); l.tick() {
		if l.after(10 * ms); l.now > end {
			l.t.Fatalf("%T was not proposed", *new(T))
		}
	}
}

func TestSpareIsDue(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.mustSubmit(l.protectionRequest(pair.Protection{SpareAfter: 7 * time.Second}))
	l.after(6 * time.Second)
	l.sendReport("a", withReplicaFields)
	l.sendReport("c", withReplicaFields)
	tickUntilProposal[pair.ExchangeMirror](l)
}

func TestSiteFailoverIsDue(t *testing.T) {
	l := leaderWithSpare(t, "s")
	l.mustSubmit(l.protectionRequest(pair.Protection{SiteLimit: time.Minute}))
	wantRefusal(t, l.applyCommand(pair.ArmSite{Standby: "b"}), pair.ReasonNotSiteArmed)
	wantRefusal(t, l.applyCommand(pair.ArmSite{Standby: "s"}), pair.ReasonNone)
	wantRefusal(t, l.applyCommand(pair.PromoteReplica{To: "s", Mirror: "a"}), pair.ReasonNoProcedure)
	l.startTerm()
	l.after(time.Second)
	l.sendReport("s", withReplicaFields)
	tickUntilProposal[pair.StartProcedure](l)
	wantRefusal(t, l.applyCommand(pair.DisarmSite{}), pair.ReasonNone)
	wantRefusal(t, l.applyCommand(pair.PromoteReplica{To: "s", Mirror: "a"}), pair.ReasonNotSiteArmed)
}

// TestIdleStepAllocatesNothing guards the leader's hot path, in which a Watch escapes to the heap easily.
func TestIdleStepAllocatesNothing(t *testing.T) {
	l := armedLeader(t)
	if n := testing.AllocsPerRun(100, func() {
		pair.Step(l.r, l.w, pair.Tick{}, l.now)
		pair.Due(l.r, l.w, l.now)
	}); n > 0 {
		t.Errorf("%v allocations, want none", n)
	}
}
