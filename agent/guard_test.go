package agent

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/watchdog"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// startEchoGuard starts a watchdog process that answers, but fences nothing.
func startEchoGuard() (watchdog.Process, error) {
	output, input := io.Pipe()
	return watchdog.Process{Input: input, Output: output, Kill: func() {}}, nil
}

func (h *testHost) wantFence(when string, level fence.Level, request witnessv1.Request) {
	h.w.t.Helper()
	r := h.lastReport()
	missing := slices.ContainsFunc(r.GetEngine().GetWarnings(), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "fence_missing" && w.GetNotReady()
	})
	none := level == fence.LevelNone
	if r.GetFenceLevel() != string(level) || r.GetRequest() != request || missing != none || r.GetStopsIfFrozen() == none {
		h.w.t.Errorf("%s: got %v, want level %s and %v", when, r, level, request)
	}
}

// Without any fence that outlives its agent, a primary keeps accepting writes, but turns failover off.
func TestUnfencedPrimaryIsNotArmed(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		var broken atomic.Bool
		h.customize = func(_ *config.Config, o *Options) {
			o.StartGuard = func() (watchdog.Process, error) {
				if broken.Load() {
					return watchdog.Process{}, errors.New("cannot fork")
				}
				return startEchoGuard()
			}
		}
		h.stop()
		h.start()
		time.Sleep(2 * time.Second)
		if r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return !r.GetStopsIfFrozen() }); r != nil {
			t.Errorf("a start or restart was reported as a gap in the fence: %v", r)
		}
		h.wantFence("restarted", fence.LevelWatchdog, witnessv1.Request_REQUEST_UNSPECIFIED)

		broken.Store(true)
		h.stop()
		h.start()
		defer h.stop()
		time.Sleep(2 * time.Second)
		h.wantFence("without the process", fence.LevelNone, witnessv1.Request_REQUEST_EXPOSE)
		w.set(func() {
			w.pairs[0].Right = witnessv1.Right_RIGHT_SOLE
			w.pairs[0].Revision++
		})
		time.Sleep(10 * time.Second)
		h.wantFence("exposed", fence.LevelNone, witnessv1.Request_REQUEST_UNSPECIFIED)

		broken.Store(false)
		time.Sleep(10 * time.Second)
		h.wantFence("with the process", fence.LevelWatchdog, witnessv1.Request_REQUEST_ARM)
		if fences, _ := h.db.fenceStats(); fences > 0 {
			t.Errorf("fenced %d times", fences)
		}
	})
}

// A former principal of SQL Server accepts writes when it restarts, so stopping it is not enough.
func TestMirroringWithoutKernelFenceIsExposed(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newHost("db1")
		h.customize = func(c *config.Config, _ *Options) {
			c.Instances = []config.Instance{{Name: "main", Engine: config.EngineMirroring}}
			c.Instances[0].SQLServer.Listen = "192.0.2.1:1433"
		}
		h.start()
		defer h.stop()
		time.Sleep(6 * time.Second)
		h.wantFence("at level watchdog", fence.LevelWatchdog, witnessv1.Request_REQUEST_EXPOSE)
	})
}

// The watchdog process cannot follow a lease that is not saved. An exposed primary has no renewals to save it with.
func TestUnsavedLeaseIsNoFence(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		defer h.stop()
		blockWrites(t, h.run, "main.mark")
		time.Sleep(2 * time.Second)
		h.wantFence("unwritable", fence.LevelNone, witnessv1.Request_REQUEST_EXPOSE)
		w.set(func() {
			w.pairs[0].Right = witnessv1.Right_RIGHT_SOLE
			w.pairs[0].Revision++
		})
		time.Sleep(5 * time.Second)
		if err := os.Remove(filepath.Join(h.run, "main.mark.new")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		h.wantFence("writable", fence.LevelWatchdog, witnessv1.Request_REQUEST_ARM)
	})
}
