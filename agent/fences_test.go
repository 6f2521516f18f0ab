package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestKernelFollowsTheRight(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newFencedHost("db1")
		h.start()
		time.Sleep(time.Second)
		h.kernel.wantAdmitted(t, "before any lease that it may have granted has expired", "none")
		time.Sleep(3 * time.Second)
		h.kernel.wantAdmitted(t, "with a lease", "all")
		if s := h.kernel.copyState().guarded; len(s) == 0 || s[0].Port != 5432 || len(s[0].Addresses) != 1 {
			t.Errorf("guarded %v", s)
		}
		w.setSilent(true)
		time.Sleep(usableLease - 600*time.Millisecond)
		h.kernel.wantAdmitted(t, "on the last lease", "all")
		time.Sleep(700 * time.Millisecond)
		h.kernel.wantAdmitted(t, "after the last lease", "none")
		if h.kernel.copyState().shuts == 0 {
			t.Error("only the kernel fenced")
		}
		w.setSilent(false)
		time.Sleep(3 * time.Second)
		h.kernel.wantAdmitted(t, "with a lease again", "all")
		h.stop()
		h.kernel.wantAdmitted(t, "clean stop, within the lease", "all")
		if n := h.kernel.copyState().closed; n != 1 {
			t.Errorf("left %d times", n)
		}
	})
}

// A restarted agent keeps the previous process's opening and does not extend it.
func TestKernelIsToldWhatWasLeftOpen(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newFencedHost("db1")
		h.start()
		time.Sleep(4 * time.Second)
		h.stop()
		left := h.kernel.copyState().until
		w.setSilent(true)
		h.kernel = &fakeKernel{w: w}
		h.start()
		time.Sleep(10 * time.Millisecond)
		found := h.kernel.copyState().found
		if len(found) != 1 || found[0].Right.Until != left || found[0].Right.Endless {
			t.Errorf("got %v, left open until %v", found, left)
		}
		time.Sleep(usableLease)
		h.kernel.wantAdmitted(t, "after the previous lease", "none")
		h.stop()
	})
}

func TestKernelLetsReadersInAtAMirror(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		var byHand atomic.Bool
		h.db.onFollow = func(ctx context.Context) error {
			if byHand.Load() { // otherwise it would become a mirror again immediately
				return untilCut(ctx)
			}
			return h.db.run("follow", engine.RoleMirror, engine.CommitsUnknown)
		}
		h.start()
		time.Sleep(time.Second)
		h.kernel.wantAdmitted(t, "a mirror", "readers")
		time.Sleep(10 * time.Second)
		h.kernel.wantAdmitted(t, "a mirror, later", "readers")
		byHand.Store(true)
		h.db.mu.Lock()
		h.db.st.Role = engine.RolePrimary
		h.db.mu.Unlock()
		time.Sleep(250 * time.Millisecond)
		h.kernel.wantAdmitted(t, "a mirror that was made a primary by hand", "none")
		h.stop()
	})
}

// set changes what the kernel does.
func (k *fakeKernel) set(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
}

// An unresponsive database may have any role, so readers are admitted for at most one lease.
func TestReadersNeedALook(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		h.start()
		time.Sleep(time.Second)
		h.kernel.wantAdmitted(t, "a mirror", "readers")
		hang := make(chan struct{})
		h.db.mu.Lock()
		h.db.onObserve = func() { <-hang }
		h.db.mu.Unlock()
		time.Sleep(3500 * time.Millisecond)
		h.kernel.wantAdmitted(t, "no health check for more than a lease", "none")
		close(hang)
		h.stop()
	})
}

// A former primary that is becoming a mirror accepts writes until it reaches its partner. Readers must be kept
// out, even if the port was open for reads before it started.
func TestNoReadersAtAFormerPrimary(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		h.db.st.Writable = true
		h.db.onFollow = untilCut
		change := func(what, want string, f func(*engine.State)) {
			t.Helper()
			h.db.mu.Lock()
			f(&h.db.st)
			h.db.mu.Unlock()
			time.Sleep(500 * time.Millisecond)
			h.kernel.wantAdmitted(t, what, want)
		}
		h.start()
		change("becomes a mirror", "none", func(*engine.State) {})
		change("is a mirror", "readers", func(s *engine.State) { s.Writable = false })
		change("promoted without a lease", "none", func(s *engine.State) { s.Writable = true })
		change("is a mirror again", "readers", func(s *engine.State) { s.Writable = false })
		change("ended", "none", func(s *engine.State) { s.Running = false })
		change("becomes a mirror again", "none", func(s *engine.State) { s.Running, s.Run, s.Writable = true, "run1", true })
		h.stop()
	})
}

// If a mirror changed its role while the agent was down, the first health check after the restart blocks its
// readers.
func TestFormerReadersAreShutOut(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		h.db.onFollow = untilCut
		h.start()
		time.Sleep(time.Second)
		h.stop()
		h.kernel.wantAdmitted(t, "a mirror whose agent has stopped", "readers")
		h.start()
		time.Sleep(100 * time.Millisecond)
		h.kernel.wantAdmitted(t, "a mirror whose agent was started again", "readers")
		h.stop()
		h.db.st.Writable = true
		h.start()
		time.Sleep(250 * time.Millisecond)
		h.kernel.wantAdmitted(t, "promoted without a lease or an agent", "none")
		h.stop()
	})
}

// soleThenAutomatic returns a standalone primary whose pair may now be armed.
func soleThenAutomatic(t *testing.T, w *world, h *testHost) {
	t.Helper()
	sole := leasedAnswer()
	sole.Right, sole.Mode = witnessv1.Right_RIGHT_SOLE, witnessv1.Mode_MODE_MANUAL
	w.set(func() { w.pairs = []*witnessv1.PairAnswer{sole} })
	h.start()
	time.Sleep(4 * time.Second)
	w.set(func() { w.pairs[0].Revision++ }) // R8: the first revision received may be one that armed the pair
	time.Sleep(2 * time.Second)
	h.kernel.wantAdmitted(t, "sole", "all, without expiry")
}

func (n *fakeNode) asked(r witnessv1.Request) bool {
	return n.lastReport(func(p *witnessv1.PairReport) bool { return p.GetRequest() == r }) != nil
}

// R8: once a primary requests arming, its write access must expire by itself.
func TestArmWaitsForTheKernel(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.newFencedHost("db1")
		soleThenAutomatic(t, w, h)
		h.kernel.set(func() { h.kernel.stuck = true })
		w.set(func() {
			w.pairs[0].Revision++
			w.pairs[0].Mode = witnessv1.Mode_MODE_AUTOMATIC
		})
		time.Sleep(6 * time.Second)
		if w.nodes[0].asked(witnessv1.Request_REQUEST_ARM) {
			t.Error("requested arming while the kernel fence had no expiry")
		}
		h.kernel.set(func() { h.kernel.stuck = false })
		time.Sleep(6 * time.Second)
		if !w.nodes[0].asked(witnessv1.Request_REQUEST_ARM) {
			t.Error("never asked to arm")
		}
		h.kernel.wantAdmitted(t, "asked to arm", "all")
		h.stop()
	})
}

// Rejected rules stay rejected until the retry, and rules installed late do not block a valid write lease.
func TestRulesThatComeLate(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		sole := leasedAnswer()
		sole.Right, sole.Mode = witnessv1.Right_RIGHT_SOLE, witnessv1.Mode_MODE_MANUAL
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{sole} })
		h := w.newFencedHost("db1")
		h.kernel.refuses = errors.New("no descriptors left")
		var partner atomic.Value
		partner.Store(partnerAddr)
		h.customize = func(_ *config.Config, o *Options) {
			o.Lookup = func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{partner.Load().(netip.Addr)}, nil
			}
		}
		h.start()
		time.Sleep(4 * time.Second)
		w.set(func() { w.pairs[0].Revision++ }) // as above
		time.Sleep(2 * time.Second)
		h.kernel.wantAdmitted(t, "refused", "all, without rules")
		if level, note := h.fenceLevel(); level != string(fence.LevelWatchdog) || note == "" {
			t.Errorf("claims level %s (%s) without rules", level, note)
		}
		h.kernel.set(func() { h.kernel.refuses = nil })
		time.Sleep(2 * time.Second)
		h.kernel.wantAdmitted(t, "rules installed", "all, without expiry")
		if level, _ := h.fenceLevel(); level != string(fence.LevelKernel) {
			t.Errorf("claims level %s with rules", level)
		}
		h.kernel.set(func() { h.kernel.refuses = fence.ErrPartnerHere })
		partner.Store(netip.MustParseAddr("192.0.2.99"))
		time.Sleep(time.Minute) // until the next lookup
		if level, _ := h.fenceLevel(); level != string(fence.LevelWatchdog) {
			t.Errorf("claims level %s although the partner's new address was refused", level)
		}
		w.set(func() {
			w.pairs[0].Epoch++
			w.pairs[0].Revision++
			w.pairs[0].Primary, w.pairs[0].Mirror = "db2", "db1"
		})
		time.Sleep(200 * time.Millisecond)
		if h.kernel.copyState().shuts == 0 {
			t.Error("the installed rules were not closed")
		}
		h.stop()
	})
}

func TestUnfencedMirroringIsNotReady(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.fencedMirror()
		h.customize = func(c *config.Config, _ *Options) {
			c.Instances = []config.Instance{{Name: "main", Engine: config.EngineMirroring}}
			c.Instances[0].SQLServer.Listen = "192.0.2.1:1433"
		}
		h.kernel.refuses = errors.New("no descriptors left")
		h.start()
		defer h.stop()
		for _, want := range []bool{true, false} {
			time.Sleep(4 * time.Second)
			all := w.lastReport("db2").GetWarnings()
			if want != slices.ContainsFunc(all, func(w *witnessv1.Warning) bool {
				return w.GetCode() == "fence_too_weak" && w.GetNotReady()
			}) {
				t.Errorf("got %v, want fence_too_weak: %t", all, want)
			}
			h.kernel.set(func() { h.kernel.refuses = nil })
		}
	})
}

func TestFenceIsActiveOnlyOnceInstalled(t *testing.T) {
	t.Parallel()
	for want, outcome := range map[int]error{0: fence.ErrTryingOn, 1: nil} {
		inBubble(t, 1, func(t *testing.T, w *world) {
			w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
			h := w.newFencedHost("db1")
			var log strings.Builder
			h.log = slog.New(slog.NewTextHandler(&log, nil))
			h.kernel.refuses = fence.ErrTryingOn
			h.start()
			time.Sleep(4 * time.Second)
			h.kernel.set(func() { h.kernel.refuses = outcome })
			time.Sleep(2 * time.Second)
			if level, _ := h.fenceLevel(); (level == string(fence.LevelKernel)) != (outcome == nil) {
				t.Errorf("level %s after %v", level, outcome)
			}
			h.stop()
			if got := strings.Count(log.String(), "kernel fence active"); got != want {
				t.Errorf("logged as active %d times after %v", got, outcome)
			}
		})
	}
}

func (h *testHost) fenceLevel() (level, note string) {
	st := h.agent.status.Load().Instances[0]
	return st.Fence, st.FenceNote
}

// An unreadable epoch file leaves the kernel's table unchanged.
func TestDamagedFileLeavesTheKernelAlone(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.newFencedHost("db1")
		if err := os.MkdirAll(h.state, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(h.state, "main.epoch"), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		h.start()
		if err := <-h.ended; err == nil || h.kernel.opened {
			t.Errorf("exited with %v, kernel opened %t", err, h.kernel.opened)
		}
	})
}

// The database is not fenced while its pair is forming, or after the pair is removed.
func TestKernelOnlyWhileInAPair(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		forming := leasedAnswer()
		forming.Stage, forming.Epoch, forming.Primary, forming.Mirror = witnessv1.Stage_STAGE_FORMING, 0, "", ""
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{forming} })
		h := w.newFencedHost("db1")
		h.start()
		time.Sleep(2 * time.Second)
		if s := h.kernel.copyState().guarded; len(s) > 0 {
			t.Errorf("guarded while the pair forms: %v", s)
		}
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		time.Sleep(4 * time.Second)
		if len(h.kernel.copyState().guarded) == 0 {
			t.Error("not guarded")
		}
		w.set(func() { w.pairs, w.nodes[0].removed = nil, []string{leasedAnswer().Pair} })
		time.Sleep(time.Second)
		if n := h.kernel.copyState().letGo; n != 1 {
			t.Errorf("rules removed %d times", n)
		}
		h.stop()
	})
}

func TestLevels(t *testing.T) {
	for name, c := range map[string]struct {
		refuses error
		want    fence.Level
	}{
		"the kernel fences":   {nil, fence.LevelKernel},
		"the partner is here": {fence.ErrPartnerHere, fence.LevelWatchdog},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, w *world) {
				w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
				h := w.newFencedHost("db1")
				h.kernel.refuses = c.refuses
				h.start()
				time.Sleep(4 * time.Second)
				w.mu.Lock()
				reports := w.nodes[0].heartbeats[len(w.nodes[0].heartbeats)-1].GetPairs()
				w.mu.Unlock()
				if got := reports[0].GetFenceLevel(); got != string(c.want) {
					t.Errorf("reports %s, want %s", got, c.want)
				}
				if note := reports[0].GetFenceNote(); (note == "") != (c.want == fence.LevelKernel) {
					t.Errorf("reports %s with the note %q", c.want, note)
				}
				h.stop()
			})
		})
	}
}

// Client routing is updated before the database is stopped.
func TestClosingIsToldBeforeTheEnd(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newFencedHost("db1")
		h.start()
		time.Sleep(4 * time.Second)
		now := w.clock()
		if snap := h.agent.status.Load(); !snap.Instances[0].IsServing(now) {
			t.Fatal("does not serve")
		}
		var mu sync.Mutex
		var during []bool
		h.db.onFence = func() {
			mu.Lock()
			defer mu.Unlock()
			during = append(during, h.agent.status.Load().Instances[0].IsServing(w.clock()))
		}
		w.set(func() {
			w.pairs[0].Epoch++
			w.pairs[0].Revision++
			w.pairs[0].Primary, w.pairs[0].Mirror = "db2", "db1"
		})
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(during) == 0 || slices.Contains(during, true) {
			t.Errorf("reported as serving while being fenced: %v", during)
		}
		h.stop()
	})
}

func TestFenceLevelKernelRefusesToStartWithoutIt(t *testing.T) {
	c := config.Default()
	c.Insecure = true
	dir := t.TempDir()
	c.Host, c.StateDir, c.RunDir, c.HTTP.Listen = "db1", dir, dir, ""
	c.Link = config.Listen{Listen: "127.0.0.1:0", Advertise: "127.0.0.1:1"}
	c.Fence.Level = config.FenceKernel
	refused := errors.New("no such thing here")
	a, err := New(c, Options{Kernel: func(context.Context, fence.KernelOptions) (kernelFence, error) {
		return nil, refused
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Run(t.Context()); !errors.Is(err, refused) {
		t.Errorf("started: %v", err)
	}
}
