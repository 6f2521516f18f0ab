//go:build linux

package postgres

import (
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestLife runs a full lifecycle: promote a new database, clone a mirror, hold and release commits, crash the
// primary and fail over.
func TestLife(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	if got := a.observeState(); got.Running || got.Data != engine.DataPresent || !got.Promotable {
		t.Fatalf("before the first start: %+v", got)
	}
	if got := b.observeState(); got.Running || got.Data != engine.DataEmpty || got.Promotable {
		t.Fatalf("an empty host: %+v", got)
	}
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	if got := a.observeState(); got.Role != engine.RoleMirror || got.Following || got.Position.Timeline != 1 {
		t.Fatalf("as a standby without an upstream: %+v", got)
	}
	began := time.Now()
	a.becomePrimary(b)
	t.Logf("promoted in %v", time.Since(began))
	if got := a.observeState(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld {
		t.Fatalf("after the promotion: %+v", got)
	}
	a.mustWait("create table t (n int)")

	b.becomeMirror(a)
	c := a.newClient()
	c.mustExec("insert into t values (1)")
	first := b.observeState()
	if !first.Following || first.Role != engine.RoleMirror || first.SystemID != a.observeState().SystemID {
		t.Fatalf("the mirror: %+v", first)
	}
	if !regexp.MustCompile(`^\d\d(\.|rc)\d+$`).MatchString(first.ServerVersion) {
		t.Errorf("server version %q, want major.minor or a release candidate", first.ServerVersion)
	}
	a.awaitState("mirror seen", func(s engine.State) bool {
		return s.Mirror.Attached && s.Mirror.Flushed.Offset >= s.Position.Offset
	})

	a.crashServer()
	a.awaitState("dead", func(s engine.State) bool { return !s.Running })
	began = time.Now()
	b.becomePrimary(a)
	t.Logf("promoted in %v", time.Since(began))
	if got := b.observeState(); got.Role != engine.RolePrimary || got.Commits != engine.CommitsHeld ||
		got.Position.Timeline != first.Position.Timeline+1 {
		t.Fatalf("the new primary: %+v", got)
	}
	b.mustWait("insert into t values (2)")
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if got := b.observeState(); got.Commits != engine.CommitsAlone {
		t.Fatalf("released: %+v", got)
	}
	if n := b.queryValue("select count(*) from t"); n != "2" {
		t.Fatalf("rows on the new primary: %s", n)
	}
}

// TestPromoteFrozenUpstream: a primary that hangs with its connections open must not delay the promotion.
func TestPromoteFrozenUpstream(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"wal_receiver_timeout": "0"} })
	for _, p := range a.serverProcesses() {
		check(t, unix.Kill(p.PID, unix.SIGSTOP))
	}
	if _, err := a.Observe(timeoutContext(t, 200*time.Millisecond)); err == nil {
		t.Error("Observe succeeded on a hung instance")
	}
	began := time.Now()
	b.becomePrimary(a)
	t.Logf("promoted in %v", time.Since(began))
	a.fence()
}
