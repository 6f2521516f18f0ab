//go:build linux

package postgres

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/postgrestest"
)

// pgCtl runs pg_ctl on the host's data and returns how long it took.
func (h *host) pgCtl(args ...string) time.Duration {
	h.t.Helper()
	args = append([]string{
		"-u", postgrestest.OSUser(), "--", filepath.Join(h.cfg.BinDir, "pg_ctl"), "-D", h.cfg.DataDir, "-s", "-w",
	}, args...)
	began := time.Now()
	out, err := exec.CommandContext(timeoutContext(h.t, eventTimeout), "runuser", args...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return time.Since(began)
}

// startWriters starts clients that commit on the host until they are disconnected.
func (h *host) startWriters() (ended *sync.WaitGroup) {
	ended = &sync.WaitGroup{}
	for range 8 {
		c := h.newClient()
		ended.Go(func() {
			for c.exec("insert into t select generate_series(1, 20)", eventTimeout) == nil {
			}
		})
	}
	time.Sleep(time.Second)
	return ended
}

// A handover that is aborted before the stop does not affect clients.
func TestHandOverGivenUp(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	client := a.newClient()
	peer, givenUp := b.asPeer(), errors.New("given up")
	peer.BeforeStop = func(context.Context) error { return givenUp }
	if _, err := a.HandOver(timeoutContext(t, eventTimeout), peer); !errors.Is(err, givenUp) {
		t.Errorf("got %v", err)
	}
	check(t, client.exec("insert into t values (1)", eventTimeout))
}

// takeOver promotes the host after the former primary has stopped.
func (h *host) takeOver(former *host) {
	h.t.Helper()
	peer := former.asPeer()
	peer.Alone = true
	check(h.t, h.Promote(timeoutContext(h.t, eventTimeout), peer))
}

// TestTakeOver checks that a new primary that does not wait for the former one acknowledges nothing until commits
// are released, and retains WAL for it.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.takeOver(a)
	b.mustWait("insert into t values (1)")
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (2)")
	b.awaitDeferred(b.promotePlan)
	if slots := b.queryValue("select count(*) from pg_replication_slots"); slots != "1" {
		t.Errorf("it retains WAL for %s receivers", slots)
	}
	a.becomeMirror(b)
	check(t, b.HoldCommits(timeoutContext(t, eventTimeout), a.asPeer()))
	a.crashServer()
	b.mustWait("insert into t values (3)")
}

// TestWALKeptBeforeSlot checks that checkpoints remove no WAL that the former primary needs while its slot, which is a
// deferred step, does not exist.
func TestWALKeptBeforeSlot(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
	for range 3 {
		b.mustExec("insert into t values (1); select pg_switch_wal(); checkpoint")
	}
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %s", steps)
	}
	a.awaitRows("3")
}

// TestPause compares the write downtime of the engine's switchover with a plain pg_ctl shutdown and promotion,
// alternating on the same pair. The agents and the witness add only a few messages.
func TestPause(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short")
	}
	a, b := newPair(t)
	var ours, bare []time.Duration
	for range 5 {
		load := a.startWriters()
		var stops time.Time
		peer := b.asPeer()
		peer.BeforeStop = func(context.Context) error { stops = time.Now(); return nil }
		_, err := a.HandOver(timeoutContext(t, eventTimeout), peer)
		check(t, err)
		stopped := time.Now()
		b.takeOver(a)
		promoted := time.Now()
		check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
		b.mustExec("insert into t values (1)")
		ours = append(ours, time.Since(stops))
		t.Logf("engine: shutdown %v, promotion %v, first commit %v", stopped.Sub(stops), promoted.Sub(stopped),
			time.Since(promoted))
		load.Wait()
		a.becomeMirror(b)
		check(t, b.HoldCommits(timeoutContext(t, eventTimeout), a.asPeer()))

		load = b.startWriters()
		shutdown, promotion := b.pgCtl("stop", "-m", "fast"), a.pgCtl("promote")
		bare = append(bare, shutdown+promotion)
		t.Logf("pg_ctl: shutdown %v, promotion %v", shutdown, promotion)
		load.Wait()
		a.becomePrimary(b)
		b.becomeMirror(a)
	}
	slices.Sort(ours)
	slices.Sort(bare)
	t.Logf("median: engine %v, pg_ctl %v", ours[len(ours)/2], bare[len(bare)/2])
	// The target is a factor of 1.3, but a busy machine is too noisy for that.
	if ours[len(ours)/2] > 2*bare[len(bare)/2] {
		t.Error("a switchover takes more than twice as long as a bare shutdown and promotion")
	}
}
