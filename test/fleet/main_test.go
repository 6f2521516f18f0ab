package fleet

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/internal/poll"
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

// startLab returns a lab that ends with the test.
func startLab(t *testing.T, spec Spec) *Lab {
	t.Helper()
	l, err := StartLab(t.Context(), spec)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.AllLogs(20))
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
	must(t, poll.Until(t.Context(), time.Minute, func() error { return poll.Want(len(clients.Answers()) >= 20, "too few commits") }))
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
