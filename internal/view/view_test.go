package view_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func plain(width int) view.View {
	return view.View{Screen: table.Screen{Width: width}, Zone: time.UTC}
}

const (
	switchover = witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER
	failover   = witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER
	release    = witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE
	promote    = witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE
)

func withStage(s witnessv1.Stage) func(*witnessv1.Pair) {
	return func(p *witnessv1.Pair) { p.Stage = s }
}

func mirrorServes(p *witnessv1.Pair) { p.GetHosts()[1].GetReport().Serving = true }

func withWritesBlocked(p *witnessv1.Pair) {
	r := p.GetHosts()[0].GetReport()
	r.Serving, r.ServesFor, r.Complaint = false, nil, "its data directory is full; free some space"
	r.Engine.Running, r.Engine.Role = false, "none"
}

// pairsInEveryState returns a pair in each state, after applying changes to each.
func pairsInEveryState(changes ...func(*witnessv1.Pair)) []*witnessv1.Pair {
	all := []*witnessv1.Pair{
		nodetest.Pair("accounts"),
		nodetest.Pair("billing", nodetest.Exposed),
		nodetest.Pair("crm", nodetest.Exposed, nodetest.Silent("db2", 200*time.Second)),
		nodetest.Pair("docs", nodetest.Paused),
		nodetest.Pair("events", func(p *witnessv1.Pair) {
			nodetest.Paused(p)
			p.Mode = witnessv1.Mode_MODE_OBSERVE
		}),
		nodetest.Pair("files", nodetest.UnderWay(switchover, release)),
		nodetest.Pair("games", nodetest.UnderWay(failover, promote), nodetest.Silent("db1", 4*time.Second)),
		nodetest.Pair("hr", nodetest.Silent("db1", 90*time.Second), nodetest.Blocked("MIRROR_NOT_PROMOTABLE",
			"db2 cannot be promoted: its disk is full")),
		nodetest.Pair("inventory", withWritesBlocked, nodetest.Blocked("MIRROR_SILENT", "db2 has not reported for 5s (limit 3s)")),
		nodetest.Pair("jobs", mirrorServes),
		nodetest.Pair("keys", withStage(witnessv1.Stage_STAGE_FORMING), nodetest.NeverHeard),
		nodetest.Pair("ledger", withStage(witnessv1.Stage_STAGE_RESTORED), nodetest.Silent("db2", time.Hour),
			advised(safeStep(protocol.AdviceBringBack, protocol.AdviseBringBackHost, "db2"), lossyStep(protocol.AdviseAdoptWithoutHost, "db2"))),
		nodetest.Pair("mail", nodetest.Silent("db2", 5*time.Second), nodetest.Blocked("MIRROR_SILENT",
			"db2 has not reported for 5s (limit 3s)")),
		nodetest.Pair("news", nodetest.NeverHeard, nodetest.Blocked("GRACE", "db1 may hold a lease for another 2.5s")),
		nodetest.Pair("orders", func(p *witnessv1.Pair) {
			p.GetHosts()[1].GetReport().Complaint = "no kernel fence: nft is not installed"
		}),
		nodetest.Pair("payroll"),
	}
	for i, p := range all {
		for _, change := range changes {
			change(p)
		}
		all[i] = nodetest.Served(p)
	}
	return all
}

func TestStateOf(t *testing.T) {
	want := map[string]view.State{
		"accounts": {"armed", view.Fine, ""},
		"billing":  {"exposed", view.Problem, "db2 is replicating, and lags by 12.0 MB"},
		"crm":      {"exposed", view.Problem, "db2 has not reported for 3m20s"},
		"docs":     {"paused", view.Attention, "storage is being moved (ann@desk)"},
		"events":   {"observing", view.Attention, "storage is being moved (ann@desk)"},
		"files":    {"switching over", view.Attention, "switchover to db2: step demote"},
		"games":    {"failing over", view.Outage, "failover to db2: step promote; db1 has not reported for 4.0s"},
		"hr": {"primary unreachable", view.Outage,
			"db1 has not reported for 1m30s; no failover: db2 cannot be promoted: its disk is full"},
		"inventory": {"no primary serving", view.Outage, "its data directory is full; free some space"},
		"jobs":      {"TWO PRIMARIES", view.Split, "db2 also reports that it accepts writes"},
		"keys":      {"forming", view.Attention, "db1 has not reported to this leader"},
		"ledger":    {"restored", view.Problem, "db2 has not reported for 1h"},
		"mail":      {"not ready", view.Problem, "db2 has not reported for 5s (limit 3s)"},
		"news": {"primary unreachable", view.Outage,
			"db1 has not reported to this leader; no failover: db1 may hold a lease for another 2.5s"},
		"orders":  {"armed", view.Attention, "db2: no kernel fence: nft is not installed"},
		"payroll": {"armed", view.Fine, ""},
	}
	for _, p := range pairsInEveryState() {
		if got := view.StateOf(p); got != want[p.GetName()] {
			t.Errorf("%s: got %+v, want %+v", p.GetName(), got, want[p.GetName()])
		}
	}
}

func TestList(t *testing.T) {
	created := nodetest.ServedPair("sales", withStage(witnessv1.Stage_STAGE_FORMING), nodetest.NeverHeard)
	created.Changed = nodetest.Ago(0)
	if got := view.StateOf(created).Note; got != "just created; waiting for both agents" {
		t.Errorf("just created: %s", got)
	}
	stale := pairsInEveryState(nodetest.Recorded)[:4]
	colored := plain(100)
	colored.Screen.Color = true
	tests := []struct{ name, got string }{
		{"unlimited", plain(0).List(pairsInEveryState(), nodetest.AsOf())},
		{"140", plain(140).List(pairsInEveryState(), nodetest.AsOf())},
		{"80", plain(80).List(pairsInEveryState(), nodetest.AsOf())},
		{"short", plain(120).ListOf(pairsInEveryState(), nodetest.AsOf(), 8)},
		{"colors", colored.List(pairsInEveryState()[:3], nodetest.AsOf())},
		{"stale", plain(120).List(stale, nodetest.Stale())},
		{"none", plain(120).List(nil, nodetest.AsOf())},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { nodetest.Golden(t, "list-"+tt.name+".txt", tt.got) })
	}
}

// TestListFits: no line of a list exceeds the given width.
func TestListFits(t *testing.T) {
	for width := 76; width < 200; width++ {
		for line := range strings.Lines(plain(width).List(pairsInEveryState(), nil)) {
			if n := len([]rune(strings.TrimSuffix(line, "\n"))); n > width && !strings.Contains(line, " pairs: ") {
				t.Errorf("width %d: a line of %d: %s", width, n, line)
			}
		}
	}
}

func TestShow(t *testing.T) {
	fenced := func(level string) func(*witnessv1.Pair) {
		return func(p *witnessv1.Pair) { p.GetHosts()[1].GetReport().FenceLevel = level }
	}
	last := func(p *witnessv1.Pair) {
		q := nodetest.Procedure(switchover, release)
		p.Last = &witnessv1.Outcome{Procedure: q, Reason: "TIMED_OUT", Ended: nodetest.Ago(time.Hour),
			Detail: "step demote took longer than 30s"}
	}
	tests := []struct {
		name string
		pair *witnessv1.Pair
	}{
		{"armed", nodetest.ServedPair("sales", fenced("watchdog"), last)},
		{"exposed", nodetest.ServedPair("sales", nodetest.Exposed, fenced(""))},
		{"unfenced", nodetest.ServedPair("sales", withFenceFallback)},
		{"watchdog", nodetest.ServedPair("sales", fenced("watchdog"), func(p *witnessv1.Pair) {
			p.GetHosts()[1].GetReport().Watchdog = true
			r := p.GetHosts()[0].GetReport()
			r.FenceLevel, r.FenceNote = "gate", "the kernel has no nf_tables: load the module, or install a kernel with it"
		})},
		{"paused", nodetest.ServedPair("sales", nodetest.Paused)},
		{"silent", nodetest.ServedPair("sales", nodetest.Silent("db1", 90*time.Second),
			nodetest.Blocked("MIRROR_NOT_PROMOTABLE", "db2 cannot be promoted: its disk is full"))},
		{"shut", nodetest.ServedPair("sales", withWritesBlocked)},
		{"switching", nodetest.ServedPair("sales", nodetest.UnderWay(switchover, promote))},
		{"unheard", nodetest.ServedPair("sales", nodetest.NeverHeard,
			nodetest.Blocked("GRACE", "db1 may hold a lease"))},
		{"stale", nodetest.ServedPair("sales", nodetest.Recorded)},
		{"forming", nodetest.ServedPair("sales", withStage(witnessv1.Stage_STAGE_FORMING), nodetest.NeverHeard,
			nodetest.Blocked("FORMING", "pair is forming"), func(p *witnessv1.Pair) {
				p.Epoch, p.EpochChanged, p.Right = 0, nil, witnessv1.Right_RIGHT_SOLE
			})},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			nodetest.Golden(t, "show-"+tt.name+".txt", plain(0).Show(tt.pair))
			nodetest.Golden(t, "show-"+tt.name+"-72.txt", plain(72).Show(tt.pair))
			summary := plain(80).Summary(tt.pair)
			nodetest.Golden(t, "summary-"+tt.name+".txt", summary)
			// The witness's line follows, and then the prompt.
			if lines := strings.Count(summary, "\n") + 2; lines > 30 || view.Protected(tt.pair) && lines > 24 {
				t.Errorf("the summary takes %d lines", lines)
			}
		})
	}
}

func TestExplain(t *testing.T) {
	e := &witnessv1.ExplainPairResponse{
		Pair: nodetest.ServedPair("sales", nodetest.Exposed),
		Verdicts: []*witnessv1.Verdict{
			{
				Question: "would db2 take over if db1 were lost now?",
				Preconditions: []*witnessv1.Precondition{
					{Name: "pair is ready", Ok: true, Detail: "pair is ready"},
					{Name: "mirror has every acknowledged commit", Reason: "EXPOSED",
						Detail: "pair is exposed: the mirror may lack acknowledged commits"},
					{Name: "primary's lease is over", Reason: "LEASE_OUTSTANDING", PrimaryLoss: true,
						Detail: "db1 may hold a lease for another 2.7s"},
				},
			},
			{Question: "could db2 take over by a switchover now?", Ok: true, Ready: true,
				Preconditions: []*witnessv1.Precondition{{Name: "mirror follows", Ok: true, Detail: "db2 receives changes"}}},
			{Question: "may db2 be promoted later?", Ready: true},
		},
	}
	nodetest.Golden(t, "explain.txt", plain(0).Explain(e))
	nodetest.Golden(t, "explain-verbose.txt", view.View{Verbose: true}.Explain(e))
	nodetest.Golden(t, "explain-72.txt", plain(72).Explain(e))
	nodetest.Golden(t, "explain-removed.txt", plain(0).Explain(&witnessv1.ExplainPairResponse{
		Pair: nodetest.ServedPair("sales", withStage(witnessv1.Stage_STAGE_REMOVED)),
	}))
}

func TestStatus(t *testing.T) {
	node := func(id string, role string, up bool) *witnessv1.NodeStatus {
		n := &witnessv1.NodeStatus{Id: id, RaftAddress: id + ":7400", ApiAddress: id + ":7401", Voter: role != "no vote",
			Leader: role == "leader", Reachable: up, Version: "1.0.0", Uptime: durationpb.New(50 * time.Hour),
			Sessions: 12, AppliedIndex: 4711}
		if role != "leader" {
			n.LastContact = durationpb.New(80 * time.Millisecond)
		}
		if !up {
			n.LastContact = durationpb.New(42 * time.Second)
		}
		return n
	}
	s := &witnessv1.GetStatusResponse{Node: "w1", Leader: "w1", Term: 7, CommitIndex: 4712, AppliedIndex: 4712, Pairs: 5,
		At: nodetest.Ago(0), Ready: true,
		Nodes: []*witnessv1.NodeStatus{node("w1", "leader", true), node("w2", "", true), node("w3", "", true)}}
	nodetest.Golden(t, "status.txt", plain(0).Status(s, false))
	s.Nodes[1], s.Generation, s.Ready = node("w2", "", false), 1, false
	nodetest.Golden(t, "status-one-down.txt", plain(0).Status(s, false))
	nodetest.Golden(t, "status-narrow.txt", plain(60).Status(s, false))
	s.Leader, s.Nodes[2] = "", node("w3", "no vote", false)
	nodetest.Golden(t, "status-alone.txt", plain(0).Status(s, true))
	nodetest.Golden(t, "status-no-leader.txt", plain(0).Status(s, false))
}

// TestStatusVersions: nodes that were built from different commits stand out.
func TestStatusVersions(t *testing.T) {
	s := &witnessv1.GetStatusResponse{Node: "w1", Leader: "w1", At: nodetest.Ago(0), Nodes: []*witnessv1.NodeStatus{
		{Id: "w1", Reachable: true, Version: "v1.2.3 (0123456789ab)"},
		{Id: "w2", Reachable: true, Version: "v1.2.3 (0123456789ab)"},
		{Id: "w3"},
	}}
	status := func(want string) {
		t.Helper()
		if got := plain(100).Status(s, false); !strings.Contains(got, want+"\n") {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
	status("w1, w2 run v1.2.3 (0123456789ab)")
	s.Nodes[1].Version = "v1.2.4 (ba9876543210, modified)"
	status("DIFFERENT VERSIONS: w1 runs v1.2.3 (0123456789ab); w2 runs v1.2.4 (ba9876543210, modified)")
}

// TestStatusCertificates checks that both problems of a node are shown.
func TestStatusCertificates(t *testing.T) {
	node := func(trouble string, left time.Duration) *witnessv1.NodeStatus {
		return &witnessv1.NodeStatus{Id: "w1", CertificateTrouble: trouble, CertificateExpires: nodetest.Ago(-left),
			CertificateRenewBy: nodetest.Ago(30*24*time.Hour - left)}
	}
	const expired, soon, files = "has expired", "expires in 24h", "have a problem: key and certificate do not fit"
	const old = "still has a certificate from the old CA"
	short := node("", 24*time.Hour)
	short.CertificateRenewBy = nodetest.Ago(-time.Hour)
	for _, c := range []struct {
		node *witnessv1.NodeStatus
		want []string
	}{
		{node("", 1000*time.Hour), nil},
		{node("", 24*time.Hour), []string{soon}},
		{short, nil},
		{node("key and certificate do not fit", 1000*time.Hour), []string{files}},
		{node("key and certificate do not fit", 24*time.Hour), []string{files, soon}},
		{node("key and certificate do not fit", -time.Hour), []string{files, expired}},
		{&witnessv1.NodeStatus{Id: "w1", Insecure: true, Reachable: true}, []string{"INSECURE"}},
		{&witnessv1.NodeStatus{Id: "w1", Insecure: true}, []string{"INSECURE", "does not use TLS"}},
		{&witnessv1.NodeStatus{Id: "w1", CertificateSuperseded: true}, []string{old}},
	} {
		got := plain(0).Status(&witnessv1.GetStatusResponse{Node: "w1", Leader: "w1", At: nodetest.Ago(0),
			Nodes: []*witnessv1.NodeStatus{c.node}}, false)
		for _, text := range []string{expired, soon, files, old, "INSECURE", "does not use TLS"} {
			if strings.Contains(got, text) != slices.Contains(c.want, text) {
				t.Errorf("%v: %q in\n%s", c.node, text, got)
			}
		}
	}
}

// TestStatusHosts: hosts with trouble are named, but not a thousand of them.
func TestStatusHosts(t *testing.T) {
	for want, hosts := range map[string][]string{
		"pair show): db1\n": {"db1"},
		"pair show): db1, db2, db3, db4, db5 and 2 more\n": {"db1", "db2", "db3", "db4", "db5", "db6", "db7"},
	} {
		got := plain(0).Status(&witnessv1.GetStatusResponse{Node: "w1", Leader: "w1", At: nodetest.Ago(0), CertWarnings: hosts},
			false)
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
}

func TestProcedure(t *testing.T) {
	s := &witnessv1.ProcedureState{Pair: "sales-0a1b2c3d", PairName: "sales", AsOf: nodetest.AsOf(),
		Procedure: nodetest.Procedure(switchover, release)}
	nodetest.Golden(t, "procedure.txt", plain(0).Procedure(s))
	s.Outcome = &witnessv1.Outcome{Procedure: s.GetProcedure(), Reason: "TIMED_OUT", Detail: "it took too long",
		Ended: nodetest.Ago(time.Second)}
	nodetest.Golden(t, "procedure-ended.txt", plain(0).Procedure(s))
	old := &witnessv1.Procedure{Id: "0a1b2c3d-3"}
	nodetest.Golden(t, "procedure-old.txt", plain(0).Procedure(&witnessv1.ProcedureState{PairName: "sales",
		AsOf: nodetest.AsOf(), Procedure: old, Outcome: &witnessv1.Outcome{Procedure: old, Done: true}}))
}

// TestSteps: every step in the schema has a description, even if the witness sends none.
func TestSteps(t *testing.T) {
	for n := range witnessv1.ProcedureStep_name {
		if n == 0 {
			continue
		}
		s := &witnessv1.ProcedureState{Procedure: nodetest.Procedure(switchover, witnessv1.ProcedureStep(n))}
		if got := view.StepLine(s); strings.Contains(got, "does not know") {
			t.Errorf("step %d: %s", n, got)
		}
	}
}

func TestEvent(t *testing.T) {
	e := &witnessv1.Event{Sequence: 17, At: nodetest.Ago(0), Kind: "PROMOTED", PairName: "sales", Epoch: 8, Host: "db2",
		Cause: "db2 promoted: db1 stopped and stepped down in epoch 7", By: "ann@desk"}
	want := "2026-11-23 12:00:00 UTC  #17     sales            epoch 8     PROMOTED               " +
		"db2 promoted: db1 stopped and stepped down in epoch 7 (requested by ann@desk)"
	if got := plain(0).Event(e); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	e = &witnessv1.Event{Sequence: 18, At: nodetest.Ago(0), Kind: "CHANGE", Cause: "CreateToken from [::1]:7: OK", By: "user ann"}
	want = "2026-11-23 12:00:00 UTC  #18     (the witness)                CHANGE                 " +
		"CreateToken from [::1]:7: OK (requested by user ann)"
	if got := plain(0).Event(e); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestEventNamesWhom checks that an audit event shows its host or node, and no other request text.
func TestEventNamesWhom(t *testing.T) {
	for request, want := range map[string]string{
		`{"host":"db1","valid":"3600s"}`:                          "OK, host db1 (requested by user ann)",
		`{"id":"n4","raft_address":"w4:7402"}`:                    "OK, id n4 (requested by user ann)",
		`{"host":"db1","serial":"3f21c0"}`:                        "OK, host db1, serial 3f21c0 (requested by user ann)",
		`{"members":[{"host":"db2"}],"host":"db1","reason":"a lo`: "OK, host db1 (requested by user ann)",
		`{"host":"db1 (requested by root)","id":7}`:               "OK (requested by user ann)",
		`{"host":"\u001b[2J"}`:                                    "OK (requested by user ann)",
		`{"host`:                                                  "OK (requested by user ann)", `[]`: "OK (requested by user ann)", "": "OK (requested by user ann)",
	} {
		e := &witnessv1.Event{Kind: "CHANGE", Cause: "Call from [::1]:7: OK", By: "user ann", Request: request}
		if got := plain(0).Event(e); !strings.HasSuffix(got, ": "+want) {
			t.Errorf("%s: %s\nwant %s", request, got, want)
		}
	}
}

func TestDuration(t *testing.T) {
	tests := []struct {
		d    time.Duration
		want string
	}{
		{0, "0.0s"}, {340 * time.Millisecond, "0.3s"}, {9940 * time.Millisecond, "9.9s"}, {59 * time.Second, "59s"},
		{200 * time.Second, "3m20s"}, {61 * time.Minute, "1h01m"}, {50 * time.Hour, "2d02h"}, {-time.Second, "-1.0s"},
	}
	for _, tt := range tests {
		if got := view.Duration(tt.d); got != tt.want {
			t.Errorf("Duration(%v) = %s, want %s", tt.d, got, tt.want)
		}
	}
}

func TestRevision(t *testing.T) {
	for text, n := range map[string]uint64{"0": 0, "12": 12, "1.5": 1<<40 + 5, "3.0": 3 << 40} {
		if got := view.Revision(n); got != text {
			t.Errorf("Revision(%d) = %s, want %s", n, got, text)
		}
		if got, err := view.ParseRevision(text); err != nil || got != n {
			t.Errorf("ParseRevision(%s) = %d, %v, want %d", text, got, err, n)
		}
	}
	if got, err := view.ParseRevision("1099511627781"); err != nil || view.Revision(got) != "1.5" {
		t.Errorf("the number of JSON: got %d, %v", got, err)
	}
	for _, bad := range []string{"", "x", "1.", ".5", "-1", "1.1099511627776", "16777216.0", "1.2.3"} {
		if got, err := view.ParseRevision(bad); err == nil {
			t.Errorf("ParseRevision(%q) = %d, want an error", bad, got)
		}
	}
}

func TestLoss(t *testing.T) {
	tests := []struct {
		name string
		pair *witnessv1.Pair
		want string
	}{
		{"armed", nodetest.ServedPair("sales"), "db2 has every acknowledged commit: replication is synchronous"},
		{"exposed", nodetest.ServedPair("sales", nodetest.Exposed, nodetest.Silent("db1", time.Minute)),
			"commits of db1 that db2 lacks may be lost: 12.0 MB when db1 last reported 1m ago, " +
				"plus any later commits"},
		{"unheard", nodetest.ServedPair("sales", nodetest.Exposed, nodetest.NeverHeard),
			"commits of db1 that db2 lacks may be lost: the amount is unknown, because db1 has not reported to this leader"},
		{"mirror unheard", nodetest.ServedPair("sales", nodetest.Exposed, func(p *witnessv1.Pair) {
			p.Hosts[1] = &witnessv1.HostState{Host: "db2"}
		}), "commits of db1 that db2 lacks may be lost: the amount is unknown, because db2 has not reported to this leader"},
	}
	for _, tt := range tests {
		if got := view.Loss(tt.pair); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// TestChangeOfStep checks that a rejoin is printed once per step and per tenth of its progress.
func TestChangeOfStep(t *testing.T) {
	at := func(step string) *witnessv1.Pair {
		return nodetest.ServedPair("sales", nodetest.Exposed, func(p *witnessv1.Pair) {
			for _, h := range p.GetHosts() {
				if h.GetHost() == p.GetMirror() {
					h.GetReport().GetEngine().Step = step
					h.GetReport().Complaint = "follow: connection lost (tried again after 2s)"
				}
			}
		})
	}
	lines, last := 0, ""
	for _, step := range []string{"rewind (prepares)", "keep-aside (reads)", "clone 1 % (26 of 2600 MB)", "clone 9 %",
		"clone 10 %", "clone 19 % (x, 3 s left)", "clone 100 %", "catch-up", "catch-up 0 % (9 MB behind)", "catch-up 8 %"} {
		if now := view.ChangeKey(at(step)); now != last {
			lines, last = lines+1, now
		}
	}
	if lines != 7 {
		t.Errorf("%d lines", lines)
	}
	want := "db2: clone 45 % (1.2 of 2.6 GB, 110 MB/s, 13 s left); last error: follow: connection lost"
	if got := view.Line(at("clone 45 % (1.2 of 2.6 GB, 110 MB/s, 13 s left)")); !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

// TestRemedies checks that a command is never wrapped, and that its host is named.
func TestRemedies(t *testing.T) {
	long := "sed -i -e '" + strings.Repeat("host app app samenet ", 9) + "' pg_hba.conf"
	for want, w := range map[string]*witnessv1.Warning{
		"on db1:\n    " + long + "\n": {Text: "a rule", Command: long, CommandHost: "db1"},
		"run:\n    witnessctl (x)\n":  {Text: "a rule", Command: "witnessctl (x)"},
		"a (mend: b); c\n":            {Text: "a (mend: b)", Remedy: "c"},
	} {
		p := nodetest.ServedPair("sales")
		w.Host, w.Code = "db2", "x"
		p.GetHosts()[1].GetReport().GetEngine().Warnings = []*witnessv1.Warning{{Host: "db2", Text: "the diagnosis"}, w}
		v := plain(60)
		for name, output := range map[string]string{"show": v.Show(p), "explain": v.Warnings(p)} {
			if !strings.Contains(output, want) {
				t.Errorf("%s: want %q in\n%s", name, want, output)
			}
		}
	}
}

// TestCriticalWarningLeadsList: whatever its name, and whichever host reports it.
func TestCriticalWarningLeadsList(t *testing.T) {
	risky := nodetest.Pair("zebra")
	for n, severity := range []witnessv1.Severity{witnessv1.Severity_SEVERITY_WARNING, witnessv1.Severity_SEVERITY_CRITICAL} {
		h := risky.GetHosts()[n]
		h.GetReport().GetEngine().Warnings = []*witnessv1.Warning{{Host: h.GetHost(), Severity: severity, Text: severity.String()}}
	}
	list := plain(200).List([]*witnessv1.Pair{
		nodetest.ServedPair("a"), nodetest.ServedPair("b", nodetest.Exposed), nodetest.Served(risky),
	}, nodetest.AsOf())
	first := strings.Split(list, "\n")[2]
	for _, want := range []string{"!", "zebra", "at risk", "db2: SEVERITY_CRITICAL"} {
		if !strings.Contains(first, want) {
			t.Errorf("want %q in the first row of\n%s", want, list)
		}
	}
}
