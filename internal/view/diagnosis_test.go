package view_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

var protocolWord = regexp.MustCompile(`(?i)\b(right|sole|leased|standalone|release[sd]?|promise[sd]?)\b`)

func losePrimary(p *witnessv1.Pair) {
	nodetest.Silent("db1", time.Minute)(p)
	for _, h := range view.AllHosts(p) {
		if h.GetReport() != nil {
			h.Report.HearsPartner = false
		}
	}
}

// pairsInTrouble returns every state, procedure and step, also with either host lost.
func pairsInTrouble() (all []*witnessv1.Pair) {
	for _, fault := range []func(*witnessv1.Pair){func(*witnessv1.Pair) {}, losePrimary, nodetest.Silent("db2", time.Hour)} {
		list := append(pairsInEveryState(fault), withReplicas(nodetest.SiteLost, fault),
			withReplicas(nodetest.CommitsWait, fault), withReplicas(breakReplicas, fault),
			withReplicas(nodetest.MirrorLost, fault), nodetest.ServedPair("older", nodetest.OlderPrimary, fault),
			nodetest.ServedPair("stale", nodetest.Recorded, fault),
			nodetest.ServedPair("gone", withStage(witnessv1.Stage_STAGE_REMOVED), fault))
		for kind := range witnessv1.ProcedureKind_name {
			busy := nodetest.UnderWay(witnessv1.ProcedureKind(kind), release)
			list = append(list, nodetest.ServedPair("busy", busy, fault))
		}
		for step := range witnessv1.ProcedureStep_name {
			busy := nodetest.UnderWay(failover, witnessv1.ProcedureStep(step))
			list = append(list, nodetest.ServedPair("busy", busy, fault))
		}
		all = append(all, list...)
	}
	return all
}

func TestEveryUnhealthyStateLeadsWithItsDiagnosis(t *testing.T) {
	v := plain(0)
	for _, p := range pairsInTrouble() {
		d := view.Diagnose(p, nil)
		if d.Healthy() != (view.StateOf(p).Level == view.Fine) {
			t.Fatalf("got %+v in state %+v", d, view.StateOf(p))
		}
		if d.Healthy() {
			continue
		}
		first := slices.IndexFunc(d.Steps, func(s view.NextStep) bool { return s.Command != "" })
		if d.Clients == "" || d.Why == "" || first < 0 || d.Steps[first].Loses {
			t.Fatalf("%s: want clients, a cause and a safe first command, got %+v", p.GetName(), d)
		}
		if strings.HasPrefix(d.Clients, "can write") && !view.Serves(p) && d.Level != view.Split {
			t.Errorf("%s: clients %s, without a report of that", p.GetName(), d.Clients)
		}
		for _, s := range d.Steps {
			if strings.Contains(s.Command, "--force") && !s.Loses || strings.Contains(s.Command, "witness-agent") && s.Host == "" {
				t.Errorf("%s: a step lacks its loss or its host: %+v", p.GetName(), s)
			}
		}
		lead := fmt.Sprintf("  clients  %s\n  why      %s\n  next     %s", d.Clients, d.Why, d.Steps[0].Text)
		for _, screen := range []string{
			v.Summary(p), v.Explain(nodetest.Explained(p)), v.StatusWithPairs(nodetest.Status(), false, []*witnessv1.Pair{p}),
		} {
			if body := strings.SplitN(screen, "\n", 4)[3]; !strings.HasPrefix(body, lead) || protocolWord.MatchString(screen) {
				t.Fatalf("want no protocol word (%q), and at the top\n%s\ngot\n%s", protocolWord.FindString(screen), lead, screen)
			}
		}
	}
}

func TestDiagnoses(t *testing.T) {
	var b strings.Builder
	for _, p := range append(pairsInEveryState(), nodetest.ServedPair("armed", losePrimary),
		nodetest.ServedPair("it's; exposed", nodetest.Exposed, losePrimary),
		nodetest.ServedPair("paused", nodetest.Paused, losePrimary),
		nodetest.ServedPair("older", nodetest.OlderPrimary),
		withReplicas(nodetest.SiteLost), withReplicas(nodetest.CommitsWait),
		nodetest.ServedPair("refused", nodetest.Exposed, func(p *witnessv1.Pair) {
			p.Hosts[1].Report.Complaint = "cannot replicate from db1: connection refused"
			p.Hosts[1].Report.Engine.Following = false
		})) {
		if !view.Diagnose(p, nil).Healthy() {
			b.WriteString(strings.Split(plain(120).Summary(p), "\n\n")[1] + "\n")
		}
	}
	nodetest.Golden(t, "diagnoses.txt", b.String())
}

func TestEventsAvoidProtocolWords(t *testing.T) {
	for _, cause := range []string{
		"db1 lost its database and released epoch 7", "epoch 7 was released and db2 could not be promoted",
		"epoch 7 was released while only db1 had all commits", "forced failover: release (fenced)",
		"step release took longer than 30s (right is sole: the mirror may lack acknowledged commits)",
	} {
		if got := plain(0).Event(&witnessv1.Event{Kind: "PROCEDURE_FAILED", Cause: cause}); protocolWord.MatchString(got) {
			t.Errorf("got %s", got)
		}
	}
	const reason = "the fix was released and is being installed"
	if got := view.Cause(&witnessv1.Event{Kind: "MODE_CHANGED", Cause: reason}); got != reason {
		t.Errorf("a user's reason became %q", got)
	}
}

func TestNoRestartIsAdvisedThatWouldFail(t *testing.T) {
	const severity = witnessv1.Severity_SEVERITY_WARNING
	p := nodetest.ServedPair("sales")
	p.Hosts[1].Report.Engine.Warning = "two warnings"
	p.Hosts[1].Report.Engine.Warnings = []*witnessv1.Warning{
		{Host: "db2", Severity: severity, Code: "restart_pending", Text: "changed", Command: "witnessctl pair restart"},
		{Host: "db2", Severity: severity, Code: "restart_impossible", Text: "no library", BlocksRestart: true},
	}
	if d := view.Diagnose(p, nil); !strings.Contains(d.Why, "no library") || strings.Contains(d.Remedy(), "restart") {
		t.Errorf("got %+v", d)
	}
}

// A voter that starts with an empty data directory forgets its votes, so only a node without a vote gets that advice.
func TestAdviceForStoppedNode(t *testing.T) {
	for _, voter := range []bool{true, false} {
		s := nodetest.Status()
		s.Nodes[2] = &witnessv1.NodeStatus{Id: "w3", Voter: voter}
		steps := view.DiagnoseWitness(s).Steps
		if len(steps) != 1 || strings.Contains(steps[0].Text, "empty data directory") == voter ||
			strings.Contains(steps[0].Command, "start") != voter {
			t.Errorf("voter: %t, steps: %+v", voter, steps)
		}
	}
}

func TestFirstStepForRunningNode(t *testing.T) {
	refused := []*witnessv1.NodeProblem{{Code: "link", Remedy: "check the certificates", Unreliable: true}}
	badFiles := nodetest.Status().GetNodes()[2]
	badFiles.CertificateTrouble = "junk"
	for want, n := range map[string]*witnessv1.NodeStatus{
		"systemctl restart witnessd":       {Id: "w3", Voter: true}, // it may be frozen
		"check the certificates":           {Id: "w3", Voter: true, Problems: refused},
		"witnessctl certs node w3 --renew": badFiles,
	} {
		s := nodetest.Status()
		s.Nodes[2] = n
		if d := view.DiagnoseWitness(s); len(d.Steps) != 1 || !strings.HasSuffix(d.Remedy(), want) {
			t.Errorf("got %+v, want only %q", d.Steps, want)
		}
	}
}

func TestWaivedHostIsNoBlocker(t *testing.T) {
	p := nodetest.Pair("sales", withStage(witnessv1.Stage_STAGE_RESTORED), nodetest.Silent("db1", time.Hour),
		nodetest.Silent("db2", time.Hour))
	p.Hosts[0].EpochFileWaived = true
	d := view.Diagnose(nodetest.Served(p), nil)
	if text := fmt.Sprint(d.Why, d.Steps); strings.Contains(text, "db1") || !strings.Contains(text, "bring db2 back") {
		t.Errorf("want advice for db2 alone: %s", text)
	}
}
