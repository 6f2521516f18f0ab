package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (w *world) latestReport() *witnessv1.PairReport {
	return w.nodes[0].lastReport(func(*witnessv1.PairReport) bool { return true })
}

func TestUnavailableKernelIsRetried(t *testing.T) {
	t.Parallel()
	for host, admits := range map[string]string{"db1": "all", "db2": "readers"} {
		inBubble(t, 1, func(t *testing.T, w *world) {
			w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
			h := w.newFencedHost(host)
			h.customize = func(_ *config.Config, o *Options) {
				o.Kernel = func(ctx context.Context, o fence.KernelOptions) (kernelFence, error) {
					if time.Since(w.began) < 5*time.Second {
						return nil, fence.ErrNoTables
					}
					time.Sleep(4 * time.Second) // longer than a lease
					return h.kernel.open(ctx, o)
				}
			}
			h.start()
			defer h.stop()
			time.Sleep(15 * time.Second)
			h.kernel.wantAdmitted(t, host, admits)
			if fences, _ := h.db.fenceStats(); fences > 0 || w.latestReport().GetFenceLevel() != string(fence.LevelKernel) {
				t.Errorf("%s: fenced %d times; reports %v", host, fences, w.latestReport())
			}
		})
	}
}

// slowDB needs two seconds for a health check.
type slowDB struct{ *fakeDB }

func (d slowDB) Observe(ctx context.Context) (engine.State, error) {
	state, _ := d.fakeDB.Observe(ctx)
	return state, clock.Sleep(ctx, 2*time.Second)
}

func TestHealthCheckLimitsFollowTheProfile(t *testing.T) {
	t.Parallel()
	for lease, healthy := range map[time.Duration]bool{3 * time.Second: false, 12 * time.Second: true} {
		inBubble(t, 1, func(t *testing.T, w *world) {
			w.pairs, w.policy.Lease = []*witnessv1.PairAnswer{leasedAnswer()}, durationpb.New(lease)
			h := w.newHost("db1")
			h.customize = func(_ *config.Config, o *Options) { o.Engines["main"] = slowDB{h.db} }
			h.start()
			defer h.stop()
			time.Sleep(15 * time.Second)
			for range 4 {
				time.Sleep(time.Second)
				if r := w.latestReport(); r.GetServing() != healthy || (len(r.GetEngine().GetWarnings()) == 0) != healthy {
					t.Fatalf("lease %v: reports %v", lease, r)
				}
			}
		})
	}
}

func TestUnsavedExposureKeepsThePrimaryRunning(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		defer h.stop()
		before := w.latestReport().GetRevision()
		blockWrites(t, h.state, "main.epoch")
		w.set(func() { w.pairs[0].Revision++; w.pairs[0].Right = witnessv1.Right_RIGHT_SOLE })
		h.db.mu.Lock()
		h.db.st.Mirror = engine.MirrorStatus{}
		h.db.mu.Unlock()
		time.Sleep(10 * time.Second)
		if line := h.agent.buildStatusLine(w.clock()); w.latestReport().GetServing() || !strings.Contains(line, "commits wait") {
			t.Errorf("reports %v, and shows %q", w.latestReport(), line)
		}
		if h.db.currentRole() != engine.RolePrimary || w.latestReport().GetRevision() != before {
			t.Fatalf("stopped, or acted on an unsaved record: %v", w.latestReport())
		}
		if err := os.Remove(filepath.Join(h.state, "main.epoch.new")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if got := w.latestReport().GetRevision(); got != before+1 {
			t.Errorf("revision %d after the repair, want %d", got, before+1)
		}
	})
}
