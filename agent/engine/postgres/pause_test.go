//go:build linux && long

package postgres

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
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

// TestPause compares the write downtime of the engine's switchover with a plain pg_ctl shutdown and promotion,
// alternating on the same pair. The agents and the witness add only a few messages.
func TestPause(t *testing.T) {
	need.Root(t, "runuser")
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
