package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestClientConfig(t *testing.T) {
	vip := []*witnessv1.VirtualAddress{{Address: "fd00::9"}}
	changes := map[string]func(*witnessv1.Pair){
		"vip1": func(p *witnessv1.Pair) { p.Hosts[0].Report.Addresses = vip },
		"vip2": func(p *witnessv1.Pair) { p.Hosts[1].Report.Addresses = vip },
		"gates": func(p *witnessv1.Pair) {
			p.Hosts[0].Report.GateAddress, p.Hosts[1].Report.GateAddress = ":6432", "gate2:6432"
		},
		"fenced":  func(p *witnessv1.Pair) { p.Hosts[1].Report.FenceLevel = "gate" },
		"mariadb": func(p *witnessv1.Pair) { p.Members[0].Engine = "mariadb" },
		"patient": func(p *witnessv1.Pair) { p.Policy.Lease = durationpb.New(12 * time.Second) },
		"silent":  func(p *witnessv1.Pair) { p.Hosts[1].Report = nil },
		"local":   func(p *witnessv1.Pair) { p.Hosts[1].Agent.HttpAddress = "127.0.0.1:7413" },
		"newline": func(p *witnessv1.Pair) { p.Members[1].ServiceAddress = "db2\nx:5432" },
	}
	for _, row := range []struct {
		changes, args string
		code          int
		want          string
	}{
		{"vip1", "libpq", exitDone, "host=db1,db2 port=5432,5432 dbname=sales target_session_attrs=read-write"},
		{"vip1 vip2 gates", "jdbc", exitDone, "jdbc:postgresql://[fd00::9]:5432/sales?"},
		{"gates fenced", "sqlalchemy --via hosts", exitDone, "?host=db1,gate2&port=5432,6432&"},
		{"gates", "pgbouncer --pooler app1:7000", exitDone, "sales = host=db1,gate2 port=6432\n"},
		{"", "jdbc --pooler app1:7000", exitDone, "//app1:7000/sales?prepareThreshold=0&connectTimeout=2&socketTimeout=20"},
		{"patient", "pgx", exitDone, "TCP_USER_TIMEOUT, 12000"},
		{"patient", "haproxy", exitDone, "fastinter 4000ms"},
		{"", "haproxy", exitDone, `"GET /main/primary?`},
		{"gates fenced", "haproxy", exitDone, "server db2 gate2:6432 check addr db2 port 7413 agent-addr db2 agent-port 7413\n"},
		{"mariadb gates", "jdbc -o json", exitDone, `"configuration": "jdbc:mariadb:sequential://db1:6432,gate2:6432/sales`},
		{"mariadb gates", "sqlalchemy", exitDone, "//db1:6432/sales?connect_timeout=2&read_timeout=5&write_timeout=5&host=db1:6432,gate2:6432"},
		{"mariadb", "mysqlclient", exitFailed, "cannot tell which host"},
		{"mariadb gates", "libpq", exitFailed, "no libpq settings"},
		{"", "pgbouncer --pooler app1:7000", exitFailed, "cannot tell which host"},
		{"gates", "node-postgres", exitFailed, "only one host"},
		{"", "libpq --via gates", exitFailed, "gate.listen"},
		{"", "libpq --database a&b", exitFailed, "would need quoting"},
		{"silent", "libpq", exitFailed, "db2 has not reported"},
		{"local", "haproxy", exitFailed, "http.listen"},
		{"newline", "haproxy", exitFailed, "is not a host name"},
		{"", "pgbouncer", exitUsage, "needs --pooler"},
		{"", "pgbouncer --pooler app1", exitUsage, "not HOST:PORT"},
		{"gates", "node-postgres --balancer lb:7000", exitDone, `"query_timeout": 5000`},
		{"gates", "pgbouncer --pooler app1:6432 --balancer lb:7000", exitDone, "tcp_user_timeout = 3000"},
		{"vip1 vip2", "libpq --balancer lb:7000", exitFailed, "has no gate"},
		{"gates", "libpq --balancer lb", exitUsage, "not HOST:PORT"},
		{"gates", "haproxy --balancer lb:7000", exitUsage, "does not apply"},
		{"", "odbc", exitUsage, "not a known client"},
	} {
		withHarness(t, func(c *harness) {
			p := nodetest.Pair("sales")
			for name := range strings.FieldsSeq(row.changes) {
				changes[name](p)
			}
			c.setPair(p)
			c.expect("pair client-config sales "+row.args, row.code, row.want)
		})
	}
}

func TestSessionsCutOfEarlierEpochIsUnknown(t *testing.T) {
	done := &witnessv1.Outcome{Done: true, Procedure: &witnessv1.Procedure{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER, Epoch: 6}}
	for epoch, want := range map[uint64]string{6: "cut: 5 (2 in a transaction)", 4: "cut: unknown"} {
		p := nodetest.Pair("sales")
		p.Hosts[1].Report.SessionsCut = &witnessv1.SessionsCut{Epoch: epoch, Sessions: 5, Busy: 2}
		if got := view.SessionsCut(p, done); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
