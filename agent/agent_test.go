package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// usableLease is how long one grant allows writes: the lease minus the safety margin.
const usableLease = 2700 * time.Millisecond

// startPrimary starts db1's agent and waits until its database is primary.
func startPrimary(t *testing.T, w *world) *testHost {
	t.Helper()
	w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
	h := w.newHost("db1")
	h.start()
	time.Sleep(4 * time.Second) // R7: without an epoch file, it may have just granted a lease
	if h.db.currentRole() != engine.RolePrimary || h.db.countCalls("promote") != 1 {
		t.Fatalf("not promoted with a lease: %v", h.db.calls)
	}
	return h
}

func (w *world) setSilent(yes bool) {
	w.set(func() {
		for _, n := range w.nodes {
			n.silent = yes
		}
	})
}

func TestEndOfTheLeaseFences(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		time.Sleep(10 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Fatalf("fenced %d times although leases were granted", n)
		}
		w.setSilent(true)
		time.Sleep(5 * time.Second)
		// R1: counted from when the request was sent, which here is when it was received.
		if n, _ := h.db.fenceStats(); n == 0 || h.db.fenced[0].Sub(w.nodes[0].granted["db1"]) != usableLease {
			t.Errorf("fenced %d times, at %v, last grant asked for at %v", n, h.db.fenced, w.nodes[0].granted["db1"])
		}
		if h.db.currentRole() == engine.RolePrimary {
			t.Error("serves without a lease")
		}
		w.setSilent(false)
		time.Sleep(3 * time.Second)
		if h.db.currentRole() != engine.RolePrimary {
			t.Errorf("not opened again with a lease: %v", h.db.calls)
		}
		h.stop()
	})
}

// An agent that is stopped leaves the database open, and its next start takes over from the mark.
func TestRestartWithinTheLease(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		h.stop()
		if n, _ := h.db.fenceStats(); n != 0 || h.db.closed != 1 {
			t.Fatalf("fenced %d times, closed %d times by SIGTERM", n, h.db.closed)
		}
		h.start()
		time.Sleep(10 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 || h.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v after a restart", n, h.db.currentRole())
		}
		h.stop()
	})
}

func TestRestartWithoutWitnessEndsWithTheMark(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		time.Sleep(100 * time.Millisecond) // between two heartbeats, so that no grant is on its way
		h.stop()
		w.setSilent(true)
		h.start()
		time.Sleep(6 * time.Second)
		if n, _ := h.db.fenceStats(); n == 0 || h.db.fenced[0].Sub(w.nodes[0].granted["db1"]) != usableLease {
			t.Errorf("fenced %d times, at %v, last grant %v", n, h.db.fenced, w.nodes[0].granted["db1"])
		}
		h.stop()
	})
}

func TestRestartAfterTheLeaseFencesAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		h.stop()
		w.setSilent(true)
		time.Sleep(4 * time.Second)
		h.start()
		time.Sleep(250 * time.Millisecond)
		if h.db.currentRole() == engine.RolePrimary {
			t.Error("the database still accepts writes although its lease expired while the agent was down")
		}
		h.stop()
	})
}

// A sole primary cannot be failed over, so it survives the loss of the witness and an agent restart.
func TestSoleRightSurvivesARestart(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		w.set(func() {
			w.pairs[0].Revision++
			w.pairs[0].Right, w.pairs[0].Mode = witnessv1.Right_RIGHT_SOLE, witnessv1.Mode_MODE_MANUAL
		})
		time.Sleep(time.Second)
		w.setSilent(true)
		time.Sleep(10 * time.Second)
		h.stop()
		h.start()
		time.Sleep(20 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 || h.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, h.db.currentRole())
		}
		w.setSilent(false)
		time.Sleep(10 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 || h.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v when the witness was back", n, h.db.currentRole())
		}
		h.stop()
	})
}

// Stopping the agent cancels the running operation without fencing the database.
func TestStopDuringAnOperation(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newHost("db2")
		h.db.onFollow = untilCut
		h.start()
		time.Sleep(2 * time.Second)
		before := time.Now()
		h.stop()
		if n, _ := h.db.fenceStats(); n != 0 || h.db.closed != 1 || time.Since(before) > time.Second {
			t.Errorf("fenced %d times, closed %d times, after %v", n, h.db.closed, time.Since(before))
		}
	})
}

func TestPartnerLease(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		mirror := w.newHost("db2")
		mirror.start()
		h := startPrimary(t, w)
		time.Sleep(4 * time.Second) // without an epoch file, the mirror grants nothing for one lease
		w.setSilent(true)
		time.Sleep(20 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Fatalf("fenced %d times although the mirror grants leases", n)
		}
		w.cut("db2:7412")
		before := time.Now()
		time.Sleep(4 * time.Second)
		if n, _ := h.db.fenceStats(); n == 0 || h.db.fenced[0].Sub(before) > usableLease {
			t.Errorf("fenced %d times after the mirror was lost too", n)
		}
		h.stop()
		mirror.stop()
	})
}

// Immediate reports to the witness must not delay heartbeats to the partner.
func TestNudgesDoNotStarveThePartner(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() {
			w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
			w.nodes[0].noLease = true
		})
		mirror, h := w.newHost("db2"), w.newHost("db1")
		mirror.start()
		h.start()
		time.Sleep(8 * time.Second)
		if h.db.currentRole() != engine.RolePrimary {
			t.Fatalf("not promoted on the mirror's lease: %v", h.db.calls)
		}
		for range 100 {
			w.set(func() {
				for _, s := range w.nodes[0].streams {
					_ = s.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: &witnessv1.Nudge{}}})
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Errorf("fenced %d times while the witness asked for heartbeats", n)
		}
		h.stop()
		mirror.stop()
	})
}

func TestLateAnswerIsAskedForEverywhere(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		time.Sleep(5 * time.Second)
		counts := func() (all []int) {
			w.set(func() {
				for _, n := range w.nodes {
					all = append(all, len(n.heartbeats))
				}
			})
			return all
		}
		before := counts()
		time.Sleep(2 * time.Second)
		preferred, others := -1, 0
		for i, n := range counts() {
			if n > before[i]+1 {
				preferred = i
				others++
			}
		}
		if others != 1 {
			t.Fatalf("with prompt answers, heartbeats are sent to %d nodes", others)
		}
		w.set(func() { w.nodes[preferred].silent = true })
		time.Sleep(10 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Errorf("fenced %d times although two nodes answer", n)
		}
		h.stop()
	})
}

// R15: a restored witness restarts at a lower term, and acts only on reports that acknowledge that term (R5).
func TestQuotesTheTermOfTheNewestAnswer(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		w.set(func() { w.nodes[0].term = 2 })
		time.Sleep(2 * time.Second)
		w.set(func() {
			if hb := w.nodes[0].heartbeats[len(w.nodes[0].heartbeats)-1]; hb.GetTermHeard() != 2 {
				t.Errorf("acknowledges term %d, want 2", hb.GetTermHeard())
			}
		})
		h.stop()
	})
}

func TestUnsafeWhenTheFileCannotBeSaved(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		blockWrites(t, h.state, "main.epoch")
		w.set(func() { w.pairs[0].Revision++ })
		if err := <-h.ended; !errors.Is(err, ErrUnsafe) {
			t.Errorf("exited with %v, want ErrUnsafe", err)
		}
		if n, _ := h.db.fenceStats(); n == 0 || h.db.currentRole() == engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, h.db.currentRole())
		}
	})
}

// A clone may take hours, but the agent must exit immediately so that the next one can start.
func TestUnsafeAgentDoesNotWaitForAnOperation(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newHost("db2")
		h.db.onFollow = untilCut
		h.start()
		time.Sleep(2 * time.Second)
		blockWrites(t, h.state, "main.epoch")
		w.set(func() { w.pairs[0].Revision++ })
		select {
		case err := <-h.ended:
			if !errors.Is(err, ErrUnsafe) {
				t.Errorf("exited with %v, want ErrUnsafe", err)
			}
		case <-time.After(10 * time.Second):
			t.Error("still waiting for the clone")
			h.stop()
		}
	})
}

// The run directory's file system is shared with the whole host. Filling it must not cause an outage.
func TestFullRunDirectory(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newHost("db1")
		blockWrites(t, h.run, "main.mark")
		h.start()
		time.Sleep(5 * time.Second)
		if h.db.currentRole() != engine.RolePrimary {
			t.Errorf("role %v, calls %v", h.db.currentRole(), h.db.calls)
		}
		if _, err := os.Stat(filepath.Join(h.run, "main.mark")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("an old mark is left: %v", err)
		}
		h.stop()
	})
}

func TestUnknownInstance(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() {
			w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
			w.pairs[0].Instance = "other"
		})
		h := w.newHost("db1")
		h.start()
		time.Sleep(2 * time.Second)
		r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetPair() == "p-1" })
		if r == nil || !strings.Contains(r.GetComplaint(), "no instance named other") {
			t.Errorf("reported error %q", r.GetComplaint())
		}
		if n := len(h.db.calls); n != 0 {
			t.Errorf("the database was touched: %v", h.db.calls)
		}
		h.stop()
	})
}

// R16: an instance that is in a pair does not join another.
func TestSecondPairOfAnInstance(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		second := leasedAnswer()
		second.Pair = "p-2"
		second.Primary, second.Mirror = "db2", "db1"
		w.set(func() { w.pairs = append(w.pairs, second) })
		time.Sleep(2 * time.Second)
		r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetPair() == "p-2" })
		if !r.GetOtherRight() || !strings.Contains(r.GetComplaint(), "belongs to pair p-1") {
			t.Errorf("report of the second pair: %v", r)
		}
		if n, _ := h.db.fenceStats(); n != 0 || h.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, h.db.currentRole())
		}
		h.stop()
	})
}

// Removing a pair leaves the database running, even after its last lease expires.
func TestRemovedPairIsNotFencedLater(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		w.set(func() { w.pairs, w.nodes[0].removed = nil, []string{"p-1"} })
		time.Sleep(10 * time.Second)
		if n, _ := h.db.fenceStats(); n != 0 || h.db.currentRole() != engine.RolePrimary {
			t.Errorf("fenced %d times, role %v", n, h.db.currentRole())
		}
		h.stop()
	})
}

// Another instance on the mirror's host can replace the mirror. It must not inherit the former mirror's state,
// and the agent no longer manages the former mirror.
func TestAnotherInstanceTakesThePlace(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
		h := w.newHost("db2")
		h.start()
		time.Sleep(5 * time.Second)
		about := func(r *witnessv1.PairReport) bool { return r.GetPair() == "p-1" }
		if r := w.nodes[0].lastReport(about); r.GetEpoch() != 1 || !r.GetFileKnown() {
			t.Fatalf("report of the mirror: %v", r)
		}
		w.set(func() {
			next := leasedAnswer()
			next.Instance, next.Epoch, next.Revision, next.Right = "next", 2, 8, witnessv1.Right_RIGHT_SOLE
			w.pairs = []*witnessv1.PairAnswer{next}
		})
		time.Sleep(5 * time.Second)
		r := w.nodes[0].lastReport(about)
		if r.GetEpoch() != 0 || r.GetFileKnown() || !strings.Contains(r.GetComplaint(), "next") {
			t.Errorf("report of an instance that is not configured: %v", r)
		}
		h.stop()
	})
}

// A health check may find the process gone just before the kernel reports its exit.
func TestLookDoesNotOvertakeTheExit(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		h.db.mu.Lock()
		h.db.st.Running, h.db.st.Role = false, engine.RoleNone
		h.db.onObserve = func() {
			h.db.onObserve = nil
			time.AfterFunc(100*time.Millisecond, func() { h.db.exits <- engine.Exit{Run: "run1", Reason: "killed"} })
		}
		h.db.mu.Unlock()
		time.Sleep(2 * time.Second)
		r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetPair() == "p-1" })
		if r.GetReleased() != 1 || h.db.countCalls("promote") != 1 {
			t.Errorf("released %d, calls %v; want a release and no restart in place", r.GetReleased(), h.db.calls)
		}
		h.stop()
	})
}

// An agent whose sessions cannot work must not appear healthy.
func TestAgentEndsWithItsListener(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		w.set(func() { _ = w.listeners["db1:7412"].Close() })
		select {
		case err := <-h.ended:
			if err == nil || errors.Is(err, ErrUnsafe) {
				t.Errorf("exited with %v", err)
			}
		case <-time.After(time.Second):
			t.Error("still running without its listener")
			h.stop()
		}
		if n, _ := h.db.fenceStats(); n != 0 {
			t.Errorf("fenced %d times", n)
		}
	})
}

func TestSecondAgentIsRefused(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		second := *h
		second.start()
		if err := <-second.ended; err == nil || !strings.Contains(err.Error(), "used by another agent") {
			t.Errorf("second agent: %v", err)
		}
		h.stop()
	})
}
