//go:build linux

package postgres

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
)

// suspendCheckpointer returns a function that lets it continue.
func (h *host) suspendCheckpointer() (resume func()) {
	s, err := h.sampleCheckpointer(h.t.Context())
	check(h.t, err)
	check(h.t, unix.Kill(s.PID, unix.SIGSTOP))
	resume = func() { _ = unix.Kill(s.PID, unix.SIGCONT) }
	h.t.Cleanup(resume)
	return resume
}

func TestCheckpointSeriesEnds(t *testing.T) {
	for name, c := range map[string]struct {
		milliseconds []int // the last one repeats
		want         int
	}{
		"idle":           {[]int{20}, 1},
		"light load":     {[]int{90000, 9000, 2000, 700, 300, 150}, 6},
		"one outlier":    {[]int{9000, 1000, 2500, 400, 100}, 5},
		"saturated disk": {[]int{60000, 55000}, 3},
		"slow sync":      {[]int{9000, 400}, 4},
	} {
		var s checkpointSeries
		for again := true; again && s.count < 100; {
			again = s.needsAnother(time.Duration(c.milliseconds[min(s.count, len(c.milliseconds)-1)]) * time.Millisecond)
		}
		if s.count != c.want {
			t.Errorf("%s: %d checkpoints, want %d", name, s.count, c.want)
		}
	}
}

func TestCheckpointAdvancesWithWrites(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	a.mustExec("create table filler as select generate_series(1, 50000)")
	meter := newCheckpointMeter(a.sampleCheckpointer)
	meter.measure(t.Context())
	a.mustExec("checkpoint")
	if got := meter.measure(t.Context()); got.Advances != 2 || meter.written < 100<<10 { // A bulk write leaves few pages dirty.
		t.Errorf("got %+v", got)
	}
}

// A stuck checkpoint is reported without progress, and a cancellation neither waits for it nor stops the server.
func TestStuckCheckpointIsCanceled(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.suspendCheckpointer()
	ctx, cancel := context.WithCancel(timeoutContext(t, eventTimeout))
	defer cancel()
	var reports []protocol.TaskCheckpoint
	peer := b.asPeer()
	peer.OnCheckpoint = func(c protocol.TaskCheckpoint) {
		if reports = append(reports, c); len(reports) == 3 {
			cancel()
		}
	}
	if _, err := a.HandOver(ctx, peer); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if len(reports) != 4 || !reports[1].IsRunning() || reports[2].Advances != reports[1].Advances || reports[3].IsRunning() {
		t.Errorf("got %+v", reports)
	}
	a.mustExec("insert into t values (1)")
}

// The checkpoint before a rewind shows the primary's progress, and its failure does not count against the copy.
func TestRewindWaitsForCheckpoint(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	diverge(t, a, b)
	resume, admin := b.suspendCheckpointer(), b.newClient()
	peer := b.asPeer()
	peer.ReadCatalog = b.ReadCatalog
	const interrupt = "select pg_cancel_backend(pid) from pg_stat_activity where query = 'checkpoint' and state = 'active'"
	for began := time.Now(); time.Since(began) < 15*time.Second; { // longer than the repair ladder's budget
		err := a.Follow(timeoutContext(t, eventTimeout), peer, func(p engine.Progress) {
			if p.Step == "clone" {
				t.Error("a clone has begun")
			}
			if strings.Contains(p.Detail, "checkpoint on the primary: 0 B written") {
				_ = admin.exec(interrupt, eventTimeout) // Otherwise Follow times out.
			}
		})
		if err == nil || !strings.Contains(err.Error(), "canceling statement") {
			t.Fatalf("got %v", err)
		}
	}
	resume()
	if steps := a.rejoin(b); !strings.HasPrefix(steps, "rewind") || strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
}
