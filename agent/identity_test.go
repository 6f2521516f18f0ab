package agent

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// startPair starts both hosts of a leased pair.
func startPair(t *testing.T, w *world) (a, b *testHost) {
	t.Helper()
	a, b = startPrimary(t, w), w.newHost("db2")
	b.start()
	time.Sleep(2 * time.Second)
	return a, b
}

// reachesPartner returns whether a host last reported its partner as reachable.
func (w *world) reachesPartner(host string) bool {
	r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetMember().GetHost() == host })
	return r.GetHearsPartner()
}

// TestPartnersProveTheirNames: partner leases work between two authenticated agents, without a witness.
func TestPartnersProveTheirNames(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		a, b := startPair(t, w)
		w.setSilent(true)
		time.Sleep(30 * time.Second)
		if n, _ := a.db.fenceStats(); n != 0 || a.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v, with a partner lease", n, a.db.currentRole())
		}
		a.stop()
		b.stop()
	})
}

// TestNewPartnerIsLinkedAtOnce: both links come up as soon as a partner is announced.
func TestNewPartnerIsLinkedAtOnce(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		a, b := w.newHost("db1"), w.newHost("db2")
		a.start()
		b.start()
		time.Sleep(5 * time.Second)
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		time.Sleep(firstInterval + 700*time.Millisecond) // a heartbeat, a refusal, a second try
		for _, h := range []*testHost{a, b} {
			if snap := h.agent.status.Load(); snap.Instances[0].PeerAt == lease.Instant(0) {
				t.Errorf("%s has received nothing from its partner", h.name)
			}
		}
		a.stop()
		b.stop()
	})
}

// TestPrimaryThatHasNotHeardOfItsMirror: the primary refuses the mirror's link, but the mirror still reports it
// as alive, which contradicts an operator who claims that it is off.
func TestPrimaryThatHasNotHeardOfItsMirror(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() {
			w.partner = func(host string) *witnessv1.Member {
				m := partnerOf(host)
				if host == "db1" {
					m.Host, m.LinkAddress = "db0", "db0:7412" // as before the replacement
				}
				return m
			}
		})
		a, b := startPair(t, w)
		for range 20 {
			if time.Sleep(time.Second); !w.reachesPartner("db2") {
				t.Fatal("the mirror does not reach the primary's host")
			}
		}
		if w.reachesPartner("db1") {
			t.Error("the primary reaches a partner that does not exist")
		}
		a.stop()
		b.stop()
	})
}

// lastReport returns the host's latest report of its database.
func (w *world) lastReport(host string) *witnessv1.EngineState {
	r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetMember().GetHost() == host })
	return r.GetEngine()
}

// lastWarning returns the warning in that report.
func (w *world) lastWarning(host string) string { return w.lastReport(host).GetWarning() }

// TestCertificatesReplaced: a host gets another key and certificate while it serves, and new connections are made with
// them. Its lease has no gap.
func TestCertificatesReplaced(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		a, b := startPair(t, w)
		before := a.agent.cert.Identity.Expires()
		w.house.Replace(a.tls, identity.Identity{Kind: identity.Host, Name: "db1"}, 48*time.Hour)
		time.Sleep(3 * time.Second)
		if now := a.agent.cert.Identity.Expires(); !now.After(before.Add(23 * time.Hour)) {
			t.Errorf("expires %v, before %v", now, before)
		}
		w.dropConnections() // forces every connection to reopen
		time.Sleep(10 * time.Second)
		if n, _ := a.db.fenceStats(); n != 0 || a.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, a.db.currentRole())
		}
		if !w.reachesPartner("db1") || !w.reachesPartner("db2") || w.lastWarning("db1") != "" {
			t.Errorf("db1 reaches its partner: %t, db2: %t, %q", w.reachesPartner("db1"), w.reachesPartner("db2"),
				w.lastWarning("db1"))
		}
		a.stop()
		b.stop()
	})
}

// TestBadCertificateIsTold: a running agent warns of files that would prevent its next start.
func TestBadCertificateIsTold(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		a := startPrimary(t, w)
		if err := os.Chmod(a.tls.Key, 0o644); err != nil { // as scp leaves it
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if text := w.lastWarning("db1"); !strings.Contains(text, "next start") || !strings.Contains(text, "chmod 600") {
			t.Errorf("warning %q", text)
		}
		w.house.Replace(a.tls, identity.Identity{Kind: identity.Host, Name: "db1"}, 48*time.Hour)
		time.Sleep(6 * time.Second) // the key's file keeps its mode
		if text := w.lastWarning("db1"); !strings.Contains(text, "chmod 600") || !strings.Contains(text, "is not renewed") {
			t.Errorf("warning %q for another certificate", text)
		}
		if err := os.Chmod(a.tls.Key, 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if text := w.lastWarning("db1"); text != "" {
			t.Errorf("warning %q after the fix", text)
		}
		if err := os.Chmod(a.tls.CA, 0o666); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if text := w.lastWarning("db1"); !strings.Contains(text, "others may write "+a.tls.CA) ||
			!w.lastReport("db1").GetCertWarning() {
			t.Errorf("warning %q for a CA file that others can write", text)
		}
		if n, _ := a.db.fenceStats(); n != 0 {
			t.Errorf("fenced %d times", n)
		}
		a.stop()
	})
}

// TestInsecureIsTold: an agent reports that it has no certificate, or that other users can write its
// configuration.
func TestInsecureIsTold(t *testing.T) {
	dir, log := t.TempDir(), &strings.Builder{}
	path := filepath.Join(dir, "witness-agent.yaml")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o622)); err != nil {
		t.Fatal(err)
	}
	a, err := New(config.Config{StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"),
		Insecure: true, File: path},
		Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	a.warnIfInsecure(t.Context())
	for _, want := range []string{"INSECURE", "chmod go-w " + path} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("want %q:\n%s", want, log)
		}
	}
	families, err := a.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	notified := false
	for _, f := range families {
		notified = notified || f.GetName() == "witness_agent_insecure" && f.GetMetric()[0].GetGauge().GetValue() == 1
	}
	if !notified {
		t.Error("no metric reports it")
	}
}

// TestCertificateNotRenewed: an approaching or past expiry is reported, and does not interrupt leases.
func TestCertificateNotRenewed(t *testing.T) {
	need.Time(t)
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		a := w.newHost("db1")
		const valid = 10 * time.Minute // backdated by five minutes
		w.house.Replace(a.tls, identity.Identity{Kind: identity.Host, Name: "db1"}, valid)
		a.start()
		for _, then := range []struct {
			after time.Duration
			want  string
		}{
			{6 * time.Minute, ""}, {valid - time.Minute, "was not renewed"}, {valid + time.Minute, "has expired"},
		} {
			time.Sleep(time.Until(w.began.Add(then.after)))
			if text := w.lastWarning("db1"); !strings.Contains(text, then.want) || then.want == "" && text != "" {
				t.Errorf("warning %q after %v, want %q", text, then.after, then.want)
			}
		}
		if n, _ := a.db.fenceStats(); n != 0 || a.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, a.db.currentRole())
		}
		a.stop()
	})
}

// TestExpiredCertificateIsAnError: the log must blame the expired certificate, not unreachable nodes.
func TestExpiredCertificateIsAnError(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		a := w.newHost("db1")
		w.house.Replace(a.tls, identity.Identity{Kind: identity.Host, Name: "db1"}, time.Minute)
		log := &strings.Builder{}
		a.log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))
		a.start()
		time.Sleep(2 * time.Minute)
		w.dropConnections()
		synctest.Sleep(5 * time.Second)
		for _, want := range []string{"the certificate of this host has expired", "reason=TLS_FAILED"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("want %q once:\n%s", want, log)
			}
		}
		a.stop()
	})
}
