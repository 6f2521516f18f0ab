package clientconfig

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
)

func TestTimeoutsFor(t *testing.T) {
	floor := Timeouts{Connect: 2, TCP: 3, Read: 5, Queue: 15}
	want := map[string]Timeouts{"lan": floor, "fast": floor, "default": floor, "patient": {Connect: 2, TCP: 12, Read: 18, Queue: 24}}
	for _, p := range timing.Profiles() {
		if got := TimeoutsFor(p.Lease, p.MirrorTimeout); got != want[p.Name] {
			t.Errorf("%s: got %+v, want %+v", p.Name, got, want[p.Name])
		}
	}
}

func TestGuideShowsWhatIsPrinted(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/guides/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	p := Pair{Engine: Postgres, Database: "payroll", Lease: 3 * time.Second, VIP: Address{"10.0.0.9", 5432}}
	node, nodeErr := Driver(p, "node-postgres", ViaBest)
	p.Poolers = []Address{{"app1", 6432}}
	ini, err := PgBouncer(p, ViaBest)
	if err != nil || nodeErr != nil {
		t.Fatal(err, nodeErr)
	}
	for _, text := range []string{ini, node} {
		if !strings.Contains(string(guide), text) {
			t.Errorf("the guide lacks:\n%s", text)
		}
	}
}

func TestPgBouncerWarnsOfGates(t *testing.T) {
	at := Address{"db", 1}
	p := Pair{Engine: Postgres, Database: "app", VIP: at, Hosts: []Host{{Gate: at}}, Poolers: []Address{at}}
	for route, want := range map[Route]bool{ViaVIP: false, ViaGates: true} {
		if got, err := PgBouncer(p, route); err != nil || strings.Contains(got, "WARNING") != want {
			t.Errorf("%s: got %q, %v", route, got, err)
		}
	}
}

func TestHAProxyReplacesOnlyTheHosts(t *testing.T) {
	const placeholder = "server no-primary 127.0.0.1:1 backup\n"
	p := Pair{Hosts: []Host{{Name: "a", Instance: "main", Database: Address{"a", 1}, HTTP: Address{"a", 2}}}}
	if got, err := HAProxy(p, "server db1 db1:5432\nserver db2 db2:5432\n"+placeholder); got != "server a a:1\n"+placeholder {
		t.Errorf("got %q, %v", got, err)
	}
}

// HAProxy takes the last group of a bare IPv6 address for a port.
func TestHAProxyBracketsIPv6(t *testing.T) {
	p := Pair{Hosts: []Host{{Name: "a", Instance: "main", Database: Address{"fd00::1", 5432}, HTTP: Address{"fd01::1", 80}}}}
	const want = "server a [fd00::1]:5432 check addr [fd01::1] port 80 agent-addr [fd01::1] agent-port 80"
	if got, err := HAProxy(p, "server db1 db1:5432 check port 7413 agent-port 7413"); got != want {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestHAProxyWarnsOfDifferentInstanceNames(t *testing.T) {
	at := Address{"db", 1}
	for name, want := range map[string]bool{"main": false, "other": true} {
		p := Pair{Hosts: []Host{{Name: "a", Instance: "main", Database: at, HTTP: at}, {Name: "b", Instance: name, Database: at, HTTP: at}}}
		if got, err := HAProxy(p, ""); err != nil || strings.Contains(got, "WARNING") != want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
