//go:build long

package lab

import (
	"strings"
	"testing"
	"time"
)

// clockOf returns the wall clock of the host's database.
func clockOf(t *testing.T, h *Host) time.Time {
	t.Helper()
	text, err := h.SQL(t.Context(), "select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')")
	must(t, err)
	at, err := time.Parse("2006-01-02 15:04:05.999999", text)
	must(t, err)
	return at
}

// With every kind of fault enabled, the pair arms, clients and pgbench work, and each fault has its effect.
func TestLaboratory(t *testing.T) {
	t.Parallel()
	f := startLab(t, Spec{Options: Options{
		Engine: "postgres", Namespaces: true, Lines: true, Clocks: true, DiskMB: 300, WalMB: 100,
	}})
	ctx, p, primary, mirror := t.Context(), f.Pair, f.Pair.Hosts[0], f.Pair.Hosts[1]
	p.Scale = 1
	clients, err := p.Run(ctx, primary, p.Writers())
	must(t, err)
	defer clients.Stop()
	stop, err := p.Pgbench(ctx, 2)
	must(t, err)
	began := time.Now()
	must(t, primary.StepClock(time.Hour))
	if off := time.Until(clockOf(t, primary)); off < 59*time.Minute || off > 61*time.Minute {
		t.Errorf("the primary's database after a step of an hour is off by %v", off)
	}
	if off := time.Until(clockOf(t, mirror)); off.Abs() > time.Minute {
		t.Errorf("the mirror's database is off by %v although its clock was not stepped", off)
	}
	must(t, f.Nodes[0].StepClock(-time.Hour))
	time.Sleep(2500 * time.Millisecond)
	tps, err := stop()
	if err != nil {
		t.Error(err)
	}
	now := time.Now()
	users := map[bool]int{}
	for _, a := range clients.Answers() {
		if !a.Client.Direct() {
			users[a.Client.Libpq]++
		}
	}
	t.Logf("pgbench: %.0f transactions/s; commits of psql %d, of pgx %d; outage %v", tps, users[true], users[false],
		clients.Gap(began, now))
	if users[true] < 10 || users[false] < 10 {
		t.Errorf("commits of psql %d, of pgx %d; want 10 of each", users[true], users[false])
	}
	agentsClock(t, primary, f.Nodes[0])
	if err := primary.FillWal(); err != nil {
		t.Error(err)
	}
	// Writes to existing segments still succeed, so load is needed to fill them.
	if stop, err = p.Pgbench(ctx, 4); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = stop() }()
	// The server exits and the mirror takes over, possibly too quickly to count as an outage.
	await(t, "an effect of the full WAL disk", func() bool { return mirror.Probe("/primary") })
	must(t, primary.FreeWal())
	awaitHealthy(t, f)

	_, mirror, err = p.Primary()
	must(t, err)
	must(t, mirror.DiskReadOnly())
	await(t, "an effect of the mirror's read-only disk", func() bool {
		got, err := f.Get(ctx, p.Name)
		return err == nil && !Armed(got)
	})
	must(t, mirror.DiskWritable())
	time.Sleep(time.Second) // the mirror's last report may predate its fault
	awaitHealthy(t, f)
	must(t, clients.Check(ctx).Err())
}

// agentsClock checks by their log timestamps that the agent and the node use their stepped clocks.
func agentsClock(t *testing.T, h *Host, n *Node) {
	t.Helper()
	h.RestartAgent()
	n.Kill()
	must(t, n.Start())
	last := func(logs func(int) string) time.Time {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(logs(1), "time="), " ")
		at, _ := time.Parse(time.RFC3339Nano, stamp)
		return at
	}
	await(t, "the agent's clock to be 1 h ahead, and the node's 1 h behind", func() bool {
		return time.Until(last(h.Logs)) > 59*time.Minute && time.Until(last(n.Logs)) < -59*time.Minute
	})
}
