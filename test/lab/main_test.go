package lab

import (
	"context"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

func TestMain(m *testing.M) {
	defer EnableCache()()
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startLab returns a lab that ends with the test. It also declares what the specification needs.
func startLab(t *testing.T, spec Spec) *Lab {
	t.Helper()
	if spec.Namespaces {
		requireRoot(t)
	}
	switch spec.Engine {
	case "postgres":
		postgrestest.Require(t)
	case "mariadb":
		mariadbtest.Require(t)
	}
	l, err := StartLab(t.Context(), spec)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			shown, _ := l.Ctl(context.Background(), "pair", "show", PairName)
			events, _ := l.Ctl(context.Background(), "events")
			t.Log(shown, events, l.AllLogs(20))
		}
		must(t, l.Finish())
	})
	return l
}

// startWriters returns once the first host has acknowledged enough commits for a verdict.
func startWriters(t *testing.T, l *Lab) *Clients {
	t.Helper()
	clients, err := l.Pair.Run(t.Context(), l.Pair.Hosts[0], l.Pair.PerHostWriters())
	must(t, err)
	t.Cleanup(clients.Stop)
	await(t, "20 commits", func() bool { return len(clients.Answers()) >= 20 })
	return clients
}

func awaitCommit(t *testing.T, clients *Clients, h *Host) {
	t.Helper()
	_, err := clients.WaitCommit(t.Context(), h, time.Now())
	must(t, err)
}

func awaitHealthy(t *testing.T, l *Lab) {
	t.Helper()
	_, err := l.WaitHealthy(t.Context(), waitTimeout)
	must(t, err)
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	if !testenv.Eventually(t.Context(), time.Minute, done) {
		t.Fatalf("waited a minute for %s", what)
	}
}

func requireRoot(t *testing.T) {
	t.Helper()
	need.Root(t, "network namespaces and mounts")
}
