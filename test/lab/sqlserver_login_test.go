//go:build long

package lab

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// refusalDelay is how long a primary refuses its agent. It outlasts every timeout.
const refusalDelay = 20 * time.Second

// TestRefusedSQLServerLogin: a healthy primary that does not let its agent in keeps its role and its process, and the
// pair shows the cause and is not ready. The hosts have addresses of their own and self-signed certificates, so the
// failover and rejoin at the end also show that the agents verify each other's instance with the default settings.
func TestRefusedSQLServerLogin(t *testing.T) {
	for _, engine := range []string{"sqlserver-mirroring", "sqlserver-ag"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			f, ctx := startLab(t, Spec{Options: Options{Engine: engine, Namespaces: true}}), t.Context()
			r := newRefusalRun(ctx, t, f.Fleet)
			kit := r.primary.engine.(*sqlserverKit)

			// The agent's open connections outlive the change; a restarted agent has none.
			must(t, os.WriteFile(kit.passwordFile(), []byte("stale"), 0o600))
			r.awaitRefusal(ctx, "18456")
			r.primary.RestartAgent()
			r.checkStable(ctx, "18456")
			must(t, os.WriteFile(kit.passwordFile(), []byte(fakePassword), 0o600))
			r.awaitReady(ctx)

			config, err := os.ReadFile(r.primary.config)
			must(t, err)
			pinned := strings.Replace(string(config), "      user:", "      fingerprints: ["+strings.Repeat("ab", 32)+"]\n      user:", 1)
			must(t, os.WriteFile(r.primary.config, []byte(pinned), 0o600))
			r.primary.RestartAgent()
			r.checkStable(ctx, "is not trusted")
			must(t, os.WriteFile(r.primary.config, config, 0o600))
			r.primary.RestartAgent()
			r.awaitReady(ctx)
			if !testenv.Eventually(ctx, time.Minute, func() bool { return r.writeRow(ctx) == nil }) {
				must(t, r.writeRow(ctx))
			}

			clients := startWriters(t, f)
			must(t, r.primary.KillDatabase())
			if !testenv.Eventually(ctx, time.Minute, func() bool { p, _ := f.Get(ctx, PairName); return p.GetEpoch() > r.epoch && Armed(p) }) {
				t.Fatalf("no failover and rejoin:\n%s", f.AllLogs(30))
			}
			must(t, clients.Check(ctx).Err())
		})
	}
}

// refusalRun is a pair whose primary must stay as it is.
type refusalRun struct {
	t       *testing.T
	fleet   *Fleet
	primary *Host
	epoch   uint64
	pid     int
}

func newRefusalRun(ctx context.Context, t *testing.T, f *Fleet) *refusalRun {
	r := &refusalRun{t: t, fleet: f}
	r.awaitReady(ctx)
	p, err := f.Get(ctx, PairName)
	must(r.t, err)
	r.epoch = p.GetEpoch()
	r.primary, _, err = f.Pairs[0].Primary()
	must(r.t, err)
	r.pid, err = r.primary.engine.serverPID()
	must(r.t, err)
	return r
}

// notReady returns the text of the warnings that make the pair not ready, and whether it is armed.
func (r *refusalRun) notReady(ctx context.Context) (text string, armed bool) {
	p, _ := r.fleet.Get(ctx, PairName)
	for _, h := range p.GetHosts() {
		for _, w := range h.GetReport().GetEngine().GetWarnings() {
			if w.GetNotReady() {
				text += w.GetCode() + ": " + w.GetText() + "\n"
			}
		}
	}
	return text, Armed(p)
}

func (r *refusalRun) awaitReady(ctx context.Context) {
	r.t.Helper()
	if !testenv.Eventually(ctx, time.Minute, func() bool { text, armed := r.notReady(ctx); return armed && text == "" }) {
		text, _ := r.notReady(ctx)
		r.t.Fatalf("the pair does not become ready: %s\n%s", text, r.fleet.AllLogs(30))
	}
}

func (r *refusalRun) awaitRefusal(ctx context.Context, cause string) {
	r.t.Helper()
	if !testenv.Eventually(ctx, time.Minute, func() bool { text, _ := r.notReady(ctx); return strings.Contains(text, cause) }) {
		r.t.Fatalf("no warning contains %q\n%s", cause, r.primary.Logs(30))
	}
}

func (r *refusalRun) writeRow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := r.primary.engine.(rowKit).connect(ctx)
	if err != nil {
		return err
	}
	defer client.close()
	return client.insertRow(ctx, r.fleet.Pairs[0].rows.Add(1))
}

// checkStable requires that the primary keeps its epoch and its process, and that operators see why the pair is not
// ready.
func (r *refusalRun) checkStable(ctx context.Context, cause string) {
	r.t.Helper()
	r.awaitRefusal(ctx, cause)
	time.Sleep(refusalDelay)
	p, err := r.fleet.Get(ctx, PairName)
	must(r.t, err)
	if pid, err := r.primary.engine.serverPID(); err != nil || pid != r.pid || p.GetEpoch() != r.epoch || !r.primary.Probe("/primary") {
		r.t.Fatalf("%s: process %d (%v) in epoch %d, was %d in %d\n%s", cause, pid, err, p.GetEpoch(), r.pid, r.epoch,
			r.primary.Logs(40))
	}
	// The group has a write lease, which cannot be renewed without a login: SQL Server itself stops the writes.
	if r.fleet.opts.Engine == "sqlserver-ag" {
		r.awaitRefusal(ctx, "cannot renew the write lease")
	} else {
		must(r.t, r.writeRow(ctx))
	}
	out, _ := r.fleet.Ctl(ctx, "pair", "show", PairName)
	if !strings.Contains(strings.Join(strings.Fields(out), " "), cause) {
		r.t.Errorf("pair show does not say %q:\n%s", cause, out)
	}
}
