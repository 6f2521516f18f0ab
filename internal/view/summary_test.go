package view

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view/clientconfig"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestConnectionStringMatchesClientConfig(t *testing.T) {
	p := nodetest.ServedPair("sales")
	p.Policy.Lease.Seconds = 12
	full, err := clientconfig.Driver(clientconfig.Pair{
		Engine: enginePostgres, Database: "sales", Lease: p.GetPolicy().GetLease().AsDuration(),
		VIP: clientconfig.Address{Host: "vip", Port: 5432},
	}, "libpq", clientconfig.ViaVIP)
	if err != nil {
		t.Fatal(err)
	}
	_, options, _ := strings.Cut(full, "dbname=sales")
	if got, want := ConnectionString(p), "host=db1,db2"+options; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConnectionString(t *testing.T) {
	const libpqOptions = "target_session_attrs=read-write connect_timeout=2 tcp_user_timeout=3000 keepalives_idle=2 " +
		"keepalives_interval=1 keepalives_count=3"
	for _, tt := range []struct{ address, engine, fence, want string }{
		{"db2:5432", "postgres", "kernel", "host=db1,db2 " + libpqOptions},
		{"[fd00::2]:5433", "postgres", "kernel", "host=db1,fd00::2 port=5432,5433 " + libpqOptions},
		{"db2:5432", "postgres", "gate", ""},
		{"db2:3306", "mariadb", "kernel", ""},
		{"", "postgres", "kernel", ""},
	} {
		p := nodetest.ServedPair("sales")
		p.Members[1].ServiceAddress, p.Members[1].Engine, p.Hosts[1].Report.FenceLevel = tt.address, tt.engine, tt.fence
		if got := ConnectionString(p); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestReplicationLagInSeconds(t *testing.T) {
	p := nodetest.ServedPair("sales", nodetest.Exposed)
	e := p.GetHosts()[0].GetReport().GetEngine()
	e.Lacks, e.LacksMore = p.GetEstimate().GetLoss(), true
	if got, want := Replication(p).Text, "asynchronous; lag 12.0 MB, at least 6m10s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRemedyNamesBothUnreachableHosts(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Blocked("MIRROR_SILENT", "db2 has not reported"))
	p.Hosts[0].Fresh, p.Hosts[1].Fresh = false, false
	const want = "or bring db2 back"
	got := FailoverRemedy(nodetest.Served(p))
	if !strings.HasPrefix(got, "bring db1 back") || !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSummaryKeepsCriticalWarnings(t *testing.T) {
	p := nodetest.Pair("sales")
	e := p.GetHosts()[1].GetReport().GetEngine()
	for i := range 4 {
		e.Warnings = append(e.Warnings,
			&witnessv1.Warning{Host: "db2", Code: "minor", Severity: witnessv1.Severity_SEVERITY_WARNING},
			&witnessv1.Warning{Host: "db2", Code: "major", Text: strings.Repeat("x", i), Severity: witnessv1.Severity_SEVERITY_CRITICAL})
	}
	got := View{Zone: time.UTC}.Summary(nodetest.Served(p))
	if strings.Count(got, "CRITICAL") != 4 || !strings.Contains(got, "4 more (minor)") || strings.Contains(got, "ready:") {
		t.Errorf("got\n%s", got)
	}
}

func TestSummaryShowsAnErrorOnce(t *testing.T) {
	const cause, remedy = "cannot replicate from db1: unknown variable 'no_such_option'", "fix that cause"
	p := nodetest.Pair("sales", nodetest.Exposed)
	report := p.Hosts[1].Report
	report.Complaint, report.Engine.Following, report.Engine.Warning = cause+"; retrying", false, cause
	report.Engine.Warnings = []*witnessv1.Warning{{
		Host: "db2", Severity: witnessv1.Severity_SEVERITY_WARNING, Code: "repair_blocked", Text: cause, Remedy: remedy,
	}}
	v := View{Zone: time.UTC}
	got := v.Summary(nodetest.Served(p))
	if strings.Count(got, "no_such_option") != 1 || !strings.Contains(got, remedy) {
		t.Errorf("got\n%s", got)
	}
}

func TestSummaryShowsTheLastFailover(t *testing.T) {
	p := nodetest.ServedPair("sales")
	p.Last = &witnessv1.Outcome{Done: true, Detail: "no loss is known", Ended: nodetest.Ago(time.Hour),
		Procedure: nodetest.Procedure(witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER, 0)}
	for _, want := range []string{"last done    failover to db2", "no loss is known", "2026-11-23 11:00:00"} {
		if got := (View{Zone: time.UTC}).Summary(p); !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}
