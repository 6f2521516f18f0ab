package agent

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestIdle: an idle agent sleeps. Virtual time makes the count of wakeups independent of the machine's load.
func TestIdle(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		defer h.stop()
		time.Sleep(5 * time.Second)
		const seconds = 60
		checks, writes := 0, uint64(0)
		h.db.mu.Lock()
		h.db.onObserve = func() { checks++; h.db.st.Position.Offset += writes; h.db.st.Mirror.Flushed = h.db.st.Position }
		h.db.mu.Unlock()
		awake := map[lease.Instant]bool{}
		w.set(func() { w.asked = func(now lease.Instant) { awake[now] = true } })
		time.Sleep(seconds * time.Second)
		w.set(func() { w.asked = nil })
		// The fence's alarm polls a test clock ten times a second.
		if n := len(awake); n > 13*seconds {
			t.Errorf("awake %d times in %d s", n, seconds)
		}
		count := func() int {
			h.db.mu.Lock()
			defer h.db.mu.Unlock()
			n := checks
			checks = 0
			return n
		}
		if n := count(); n < 2*seconds-2 || n > 2*seconds+2 {
			t.Errorf("%d health checks in %d s of an idle database, want one per heartbeat", n, seconds)
		}
		for _, more := range []uint64{1 << 20, 1} {
			h.db.mu.Lock()
			writes = more
			h.db.mu.Unlock()
			time.Sleep(seconds * time.Second)
			if n := count(); n < 5*seconds-5 || n > 5*seconds+5 {
				t.Errorf("%d health checks in %d s under writes, want five per second", n, seconds)
			}
		}
	})
}

// TestWaitingCommitsAreNotIdle: blocked commits write nothing either, but the mirror timeout must be noticed
// promptly.
func TestWaitingCommitsAreNotIdle(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		defer h.stop()
		time.Sleep(5 * time.Second)
		var checks atomic.Int64
		h.db.mu.Lock()
		h.db.st.Mirror.Flushed = h.db.st.Position
		h.db.st.Position.Offset += 100
		h.db.onObserve = func() { checks.Add(1) }
		h.db.mu.Unlock()
		time.Sleep(3 * time.Second)
		if n := checks.Load(); n < 10 {
			t.Errorf("%d health checks in 3 s", n)
		}
	})
}

// TestOneLookExposesNobody: a mirror that is missing in one health check does not time out, even with the
// shortest mirror timeout.
func TestOneLookExposesNobody(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.set(func() { w.policy.MirrorTimeout = w.policy.GetHeartbeat() })
		h := startPrimary(t, w)
		defer h.stop()
		for _, right := range []witnessv1.Right{witnessv1.Right_RIGHT_SOLE, witnessv1.Right_RIGHT_LEASED} {
			w.set(func() { w.pairs[0].Right = right; w.pairs[0].Revision++ })
			time.Sleep(5 * time.Second)
		}
		w.set(func() { w.nodes[0].heartbeats = nil })
		checks := 0
		h.db.mu.Lock()
		h.db.onObserve = func() { checks++; h.db.st.Mirror.Attached = checks != 10 }
		h.db.mu.Unlock()
		time.Sleep(10 * time.Second)
		asked := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool {
			return r.GetRequest() == witnessv1.Request_REQUEST_EXPOSE
		})
		if asked != nil {
			t.Errorf("the primary requested to run without its mirror: %s", asked.GetRequestCause())
		}
	})
}
