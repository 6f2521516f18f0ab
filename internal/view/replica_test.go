package view_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func withReplicas(changes ...func(*witnessv1.Pair)) *witnessv1.Pair {
	return nodetest.ServedPair("sales", slices.Insert(changes, 0, nodetest.Replicas)...)
}

func reportOf(p *witnessv1.Pair, replica string) *witnessv1.PairReport {
	return view.FindReplica(p, replica).GetHost().GetReport()
}

// breakReplicas gives each replica another problem.
func breakReplicas(p *witnessv1.Pair) {
	behind, cloning, stopped := p.Replicas[0], p.Replicas[1], p.Replicas[3]
	behind.Usable, behind.Behind, behind.Lag = false, new(uint64(3<<30)), durationpb.New(4*time.Minute)
	behind.Blocked = &witnessv1.Precondition{Detail: "db3 is more than 16 MB or 30s behind"}
	behind.Host.Report.Engine.Warnings = []*witnessv1.Warning{
		{Host: "db3", Code: "disk_space", Text: "its disk is 97% full", Severity: witnessv1.Severity_SEVERITY_CRITICAL},
	}
	for _, c := range []*witnessv1.ReplicaState{cloning, stopped} {
		c.Replicating, c.Usable, c.Behind, c.Lag, c.Host.Report.Engine = false, false, nil, nil, &witnessv1.EngineState{}
	}
	cloning.Host.Report.Engine.Step, stopped.Host.Report.Complaint = "clone 45 %", "start: no space left on device"
	nodetest.Silent("db5", time.Minute)(p)
	p.SiteStandby, p.SiteFailoverReady, p.SiteFailoverBlocked = "", false, behind.GetBlocked()
}

func TestReplicaScreens(t *testing.T) {
	all := []*witnessv1.Pair{nodetest.ServedPair("plain")}
	for name, p := range map[string]*witnessv1.Pair{
		"healthy":     withReplicas(nodetest.SiteArmed),
		"unhealthy":   withReplicas(nodetest.SiteArmed, breakReplicas),
		"mirror-lost": withReplicas(nodetest.MirrorLost),
		"waiting":     withReplicas(nodetest.CommitsWait),
		"site-lost":   withReplicas(nodetest.SiteLost),
		"stale":       withReplicas(nodetest.SiteArmed, nodetest.Recorded),
	} {
		nodetest.Golden(t, "replicas-"+name+".txt", plain(80).Summary(p))
		p.Name, all = name, append(all, p)
	}
	nodetest.Golden(t, "replicas-pair-list.txt", plain(120).List(all, nodetest.AsOf()))
	nodetest.Golden(t, "replicas-waiting-verbose.txt", plain(100).Show(withReplicas(nodetest.CommitsWait)))
}

func TestReplicaTroubleOnlyWarns(t *testing.T) {
	p := withReplicas(breakReplicas)
	want := view.State{Word: "armed", Level: view.Attention, Note: "replica db3: db3 is more than 16 MB or 30s behind"}
	if got := view.StateOf(p); got != want || view.Critical(p) != "" || !view.Protected(p) {
		t.Errorf("got %+v, critical %q; want %+v and a protected pair", got, view.Critical(p), want)
	}
	if view.ChangeKey(p) == view.ChangeKey(withReplicas()) {
		t.Error("a watch would not print the change")
	}
}

func TestServingReplicaIsSecondPrimary(t *testing.T) {
	p := withReplicas(func(p *witnessv1.Pair) { reportOf(p, "db4").Serving = true })
	if got := view.StateOf(p); got.Level != view.Split || !strings.HasPrefix(got.Note, "db4 ") {
		t.Errorf("got %+v, want db4 as a second primary", got)
	}
}

// TestCommitsWaitOnEveryScreen includes the states that would otherwise take precedence.
func TestCommitsWaitOnEveryScreen(t *testing.T) {
	stillArmed := func(p *witnessv1.Pair) {
		p.Right, p.FailoverReady = witnessv1.Right_RIGHT_LEASED, true
		p.NextFault = &witnessv1.Prediction{Fate: witnessv1.Fate_FATE_MOVES}
	}
	attaching := func(p *witnessv1.Pair) { p.Hosts[1].Fresh, p.EpochChanged = true, nodetest.Ago(0) }
	done := &witnessv1.Outcome{Done: true, Procedure: &witnessv1.Procedure{Kind: switchover, Target: "db1"}}
	for state, p := range map[string]*witnessv1.Pair{
		"no replicas": nodetest.ServedPair("sales", nodetest.CommitsWait),
		"paused":      withReplicas(nodetest.Paused, nodetest.CommitsWait),
		"procedure":   withReplicas(nodetest.CommitsWait, nodetest.UnderWay(switchover, release)),
		"still armed": withReplicas(nodetest.CommitsWait, stillArmed),
		"attaching":   withReplicas(nodetest.CommitsWait, attaching),
	} {
		if view.Serves(p) || view.Protected(p) {
			t.Errorf("%s: the pair counts as serving or protected", state)
		}
		v, list := plain(0), []*witnessv1.Pair{p}
		for _, screen := range []string{
			v.Summary(p), v.Show(p), v.Explain(nodetest.Explained(p)), v.List(list, nil), v.ReplicaList(list, nil), v.Shared(p),
			view.Line(p), view.LineAfterProcedure(p, done), view.ReplicaLine(p, "db3"), view.Writer(p).Text,
		} {
			text := strings.ReplaceAll(strings.Join(strings.Fields(screen), " "), "accepts writes no:", "")
			if !strings.Contains(text, "commits wait") || strings.Contains(text, "accepts writes") {
				t.Errorf("%s: want waiting commits and no writes, got\n%s", state, screen)
			}
		}
	}
}

func TestReplicaRemedies(t *testing.T) {
	primaryLost := func(p *witnessv1.Pair) {
		nodetest.Silent("db1", time.Minute)(p)
		for _, h := range view.AllHosts(p) {
			h.Report.HearsPartner = false
		}
	}
	for _, tt := range []struct {
		name string
		pair *witnessv1.Pair
		want string
	}{
		{"only remote spares", withReplicas(nodetest.Silent("db5", time.Hour), nodetest.MirrorLost),
			"commits cross sites (run here): witnessctl pair replace-mirror sales --host db3"},
		{"leader lost with the site", withReplicas(nodetest.SiteLost, nodetest.NeverHeard), "--to db4 --dry-run"},
		{"primary is alive", withReplicas(nodetest.SiteLost, func(p *witnessv1.Pair) { reportOf(p, "db3").HearsPartner = true }),
			"db3 still reaches it"},
		{"replica ranked first", withReplicas(nodetest.Exposed, primaryLost, func(p *witnessv1.Pair) {
			p.Copies = append([]*witnessv1.CopyState{{Host: "db3", Promotable: true}}, p.GetCopies()...)
		}), "--to db3 --dry-run"},
		{"mirror's end unknown", withReplicas(nodetest.Exposed, primaryLost, func(p *witnessv1.Pair) {
			p.Copies[0].Uncertain = "db3"
		}), "--to db2 --dry-run"},
		{"mirror has lost power", withReplicas(nodetest.Exposed, primaryLost, func(p *witnessv1.Pair) {
			p.Copies = []*witnessv1.CopyState{{Host: "db3", Promotable: true, Exact: true}, {Host: "db2", Uncertain: "db3"}}
		}), "db2 may have more data"},
		{"mirror ranked first, whatever its position", withReplicas(nodetest.Exposed, primaryLost), "db2 has the most data"},
	} {
		if got := view.FailoverRemedy(tt.pair); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q in it", tt.name, got, tt.want)
		}
	}
}

func TestConnectionStringWithReplicas(t *testing.T) {
	p := withReplicas()
	p.Replicas[1].Replica.Member.ServiceAddress, p.Replicas[2].Replica.Member.ServiceAddress = "", "db5:5433"
	if got, want := view.ConnectionString(p), "host=db1,db2,db3,db5 port=5432,5432,5432,5433 "; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPromotionLoss(t *testing.T) {
	lost := withReplicas(nodetest.SiteLost)
	maria := withReplicas(nodetest.SiteLost, func(p *witnessv1.Pair) { p.Members[0].Engine = "mariadb" })
	for want, a := range map[string]*witnessv1.ExplainPromotionResponse{
		"unknown: db3 may lack what db1 committed":     {Pair: lost},
		"at least 1.999s of commits (12 transactions)": {Pair: maria, Log: 12, Loss: durationpb.New(2*time.Second - 1)},
		"at least 1 transaction,":                      {Pair: maria, Log: 1},
		"at most 30s of commits in all":                {Pair: lost, LossLimit: durationpb.New(30 * time.Second)},
		"until it returns, commits wait":               {Pair: withReplicas(nodetest.CommitsWait, nodetest.SiteLost), Mirror: "db1"},
	} {
		if got := plain(0).Promotion(a, "db3"); !strings.Contains(got, want) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
}

func TestReportOfPromotedReplicas(t *testing.T) {
	ended := func(cause, loss string) *witnessv1.Event {
		return &witnessv1.Event{Kind: "PROCEDURE_DONE", PairName: "sales", At: nodetest.Ago(time.Hour), Cause: cause,
			Procedure: cause, Request: `{"outage_ms":31000,"rto_ms":300000,"rpo_ms":300000,` + loss + `}`}
	}
	events := []*witnessv1.Event{
		ended("forced promotion to db3 done", `"loss_ms":1200,"loss_more":true`),
		ended("forced promotion to db1 done", `"loss_more":true`),
		ended("site failover to db3 done", `"loss_ms":30000`), ended("mirror exchange to db4 done", `"loss_ms":0`),
	}
	report := view.DrillReportOf(nodetest.Now().AddDate(0, -1, 0), nodetest.Now(), []*witnessv1.Pair{withReplicas()}, events)
	nodetest.Golden(t, "replicas-report.txt", plain(0).DrillReport(report))

	events = []*witnessv1.Event{
		ended("site failover to db3 done", `"loss_more":true`),
		ended("forced failover to db2 done", `"loss_ms":6400,"loss_more":true`),
	}
	report = view.DrillReportOf(nodetest.Now().AddDate(0, -1, 0), nodetest.Now(), []*witnessv1.Pair{withReplicas()}, events)
	if got := plain(0).DrillReport(report); strings.Contains(got, "at most") || !strings.Contains(got, "at least 6.4s") {
		t.Errorf("a loss without an upper bound is shown with one:\n%s", got)
	}
}
