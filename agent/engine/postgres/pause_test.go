//go:build linux

package postgres

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/postgrestest"
)

// pgCtl runs PostgreSQL's own tool on the host's data, as an administrator would, and says how long it took.
func (h *host) pgCtl(args ...string) time.Duration {
	h.t.Helper()
	args = append([]string{
		"-u", postgrestest.OSUser(), "--", filepath.Join(h.cfg.BinDir, "pg_ctl"), "-D", h.cfg.DataDir, "-s", "-w",
	}, args...)
	began := time.Now()
	out, err := exec.CommandContext(within(h.t, ample), "runuser", args...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return time.Since(began)
}

// loaded has clients commit at the host until its sessions end.
func (h *host) loaded() (ended *sync.WaitGroup) {
	ended = &sync.WaitGroup{}
	for range 8 {
		c := h.newClient()
		ended.Go(func() {
			for c.exec("insert into t select generate_series(1, 20)", ample) == nil {
			}
		})
	}
	time.Sleep(time.Second)
	return ended
}

// A hand-over that is given up before the stop costs the primary's clients nothing.
func TestHandOverGivenUp(t *testing.T) {
	a, b := newPair(t)
	client := a.newClient()
	peer, givenUp := b.peer(), errors.New("given up")
	peer.BeforeStop = func(context.Context) error { return givenUp }
	if _, err := a.HandOver(within(t, ample), peer); !errors.Is(err, givenUp) {
		t.Errorf("said %v", err)
	}
	check(t, client.exec("insert into t values (1)", ample))
}

// takeOver makes the host the primary in place of one that has just ended.
func (h *host) takeOver(former *host) {
	h.t.Helper()
	peer := former.peer()
	peer.Alone = true
	check(h.t, h.Promote(within(h.t, ample), peer))
}

// TestTakeOver: a new primary that does not wait for the former one acknowledges nothing until commits are released,
// and keeps its log for it.
func TestTakeOver(t *testing.T) {
	a, b := newPair(t)
	_, err := a.HandOver(within(t, ample), b.peer())
	check(t, err)
	b.takeOver(a)
	b.mustWait("insert into t values (1)")
	check(t, b.ReleaseCommits(within(t, ample)))
	b.mustExec("insert into t values (2)")
	if slots := b.queryValue("select count(*) from pg_replication_slots"); slots != "1" {
		t.Errorf("it keeps its log for %s receivers", slots)
	}
	a.follows(b)
	check(t, b.HoldCommits(within(t, ample), a.peer()))
	a.crashServer()
	b.mustWait("insert into t values (3)")
}

// TestPause compares what a switchover costs clients in the engine with a bare shutdown and promotion by pg_ctl, which
// move the same pair by turns. What the agents and the witness add is a few messages.
func TestPause(t *testing.T) {
	if testing.Short() {
		t.Skip("left out by -short")
	}
	a, b := newPair(t)
	var ours, bare []time.Duration
	for range 5 {
		load := a.loaded()
		var stops time.Time
		peer := b.peer()
		peer.BeforeStop = func(context.Context) error { stops = time.Now(); return nil }
		_, err := a.HandOver(within(t, ample), peer)
		check(t, err)
		stopped := time.Now()
		b.takeOver(a)
		promoted := time.Now()
		check(t, b.ReleaseCommits(within(t, ample)))
		b.mustExec("insert into t values (1)")
		ours = append(ours, time.Since(stops))
		t.Logf("engine: shutdown %v, promotion %v, first commit %v", stopped.Sub(stops), promoted.Sub(stopped),
			time.Since(promoted))
		load.Wait()
		a.follows(b)
		check(t, b.HoldCommits(within(t, ample), a.peer()))

		load = b.loaded()
		shutdown, promotion := b.pgCtl("stop", "-m", "fast"), a.pgCtl("promote")
		bare = append(bare, shutdown+promotion)
		t.Logf("pg_ctl: shutdown %v, promotion %v", shutdown, promotion)
		load.Wait()
		a.serve(b)
		b.follows(a)
	}
	slices.Sort(ours)
	slices.Sort(bare)
	t.Logf("median: engine %v, pg_ctl %v", ours[len(ours)/2], bare[len(bare)/2])
	// 1.3 times is the aim. A busy machine is not that exact.
	if ours[len(ours)/2] > 2*bare[len(bare)/2] {
		t.Error("a switchover takes more than twice as long as a bare shutdown and promotion")
	}
}
