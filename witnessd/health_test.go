package witnessd_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/internal/sys/logqueue"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// trap blocks the first goroutine that logs a message, until release is closed.
type trap struct {
	slog.Handler
	message string
	sprung  atomic.Bool
	release chan struct{}
}

func (*trap) Enabled(context.Context, slog.Level) bool { return true }

func (p *trap) Handle(_ context.Context, r slog.Record) error {
	if r.Message == p.message && p.sprung.CompareAndSwap(false, true) {
		<-p.release
	}
	return nil
}

// healthOf returns what /healthz says, and whether the gRPC health service calls the node serving.
func (w *world) healthOf(id string) (text string, serving bool) {
	w.t.Helper()
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return w.net.Host("client").Dial(ctx, address)
		},
	}}
	page, err := client.Get("http://" + id + ":7402/healthz")
	if err != nil {
		w.t.Fatal(err)
	}
	defer page.Body.Close()
	body, _ := io.ReadAll(page.Body)
	m, err := healthv1.NewHealthClient(w.conn(id)).Check(w.t.Context(), &healthv1.HealthCheckRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.TrimSpace(string(body)), m.GetStatus() == healthv1.HealthCheckResponse_SERVING
}

func (w *world) reportsProblem(id, code string) bool {
	st, _ := w.localStatus(id)
	return slices.ContainsFunc(st.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		return n.GetId() == id &&
			slices.ContainsFunc(n.GetProblems(), func(p *witnessv1.NodeProblem) bool { return p.GetCode() == code })
	})
}

// stickLeader starts a witness whose first leader is stuck in its loop until release is closed.
func stickLeader(t *testing.T, ids ...string) (w *world, leader string, release chan struct{}, faults chan error) {
	p := &trap{Handler: slog.DiscardHandler, message: "leader term started", release: make(chan struct{})}
	w, faults = &world{t: t, logs: slog.New(p)}, make(chan error, 2)
	w.onFault = func(err error) { faults <- err }
	w.startNodes(ids...)
	return w, w.waitLeader(), p.release, faults
}

func TestStuckLeaderStepsDown(t *testing.T) {
	t.Parallel()
	for name, recovers := range map[string]bool{"and recovers": true, "and exits": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, stuck, release, faults := stickLeader(t, "n1", "n2", "n3")
				time.Sleep(witnessd.StallTimeout + time.Second)
				leader := w.waitLeader()
				text, serving := w.healthOf(stuck)
				if leader == stuck || serving || !strings.Contains(text, "no progress") || !w.reportsProblem(stuck, "stalled") {
					t.Errorf("%s leads; the stuck %s says %q, serving: %v", leader, stuck, text, serving)
				}
				if !recovers {
					time.Sleep(witnessd.FaultTimeout - witnessd.StallTimeout)
				}
				close(release)
				w.createSales(leader)
				time.Sleep(time.Minute)
				if faulted := len(faults) > 0; faulted == recovers {
					t.Errorf("%d faults", len(faults))
				}
				if text, serving = w.healthOf(stuck); recovers && (text != "ok" || !serving) {
					t.Errorf("after its recovery the node says %q, serving: %v", text, serving)
				}
			})
		})
	}
}

func TestStuckLeaderWithoutSuccessorExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, release, faults := stickLeader(t, "n1")
		defer close(release)
		time.Sleep(witnessd.StallTimeout + time.Second)
		if len(faults) != 1 || !strings.Contains((<-faults).Error(), "nor transfer the leadership") {
			t.Error("the node did not give up after the failed transfer")
		}
	})
}

// The leader's heartbeats go on, its loop turns, and its ledger has nothing to apply. A hung disk serves to
// block Raft's main goroutine, so the disk's own fault is ignored.
func TestLeaderWithStuckRaftExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, exited := &world{t: t}, new(atomic.Bool)
		w.onFault = func(err error) {
			if errors.Is(err, witnessd.ErrRaft) {
				exited.Store(true)
			}
		}
		w.startNodes("n1", "n2", "n3")
		leader := w.waitLeader()
		time.Sleep(witnessd.FaultTimeout)
		w.disks[leader].Hang()
		defer w.disks[leader].Resume()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = w.adminClient(leader).CreatePair(ctx, salesRequest())
		time.Sleep(witnessd.FaultTimeout)
		if text, serving := w.healthOf(leader); serving || !exited.Load() {
			t.Errorf("the leader says %q, serving: %v, exited: %v", text, serving, exited.Load())
		}
	})
}

func TestNodeWithoutQuorumIsNotStalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader := w.waitLeader()
		for _, id := range w.ids {
			if id != leader {
				w.stop(id)
			}
		}
		time.Sleep(time.Minute) // a fault would panic
		if text, _ := w.healthOf(leader); text != "no leader is known" {
			t.Errorf("the node says %q", text)
		}
	})
}

func TestBlockedLogStopsNoDecision(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		unread, blocked := io.Pipe()
		defer unread.Close()
		w := (&world{t: t, logs: logqueue.New(blocked).Logger("debug", "text")}).startNodes("n1", "n2", "n3")
		leader := w.waitLeader()
		w.createSales(leader)
		a, _ := w.startAgent("a", leader), w.startAgent("b", leader)
		w.untilArmed()
		time.Sleep(witnessd.FaultTimeout)
		if text, _ := w.healthOf(leader); text != "ok" || w.waitLeader() != leader || !w.reportsProblem(leader, "log_blocked") {
			t.Errorf("the leader says %q, was deposed, or does not report its log", text)
		}
		a.leave()
		w.waitUntil("failover", 10*time.Second, func() bool { return w.getPair(leader).GetPrimary() == "b" })
		go func() { _, _ = io.Copy(io.Discard, unread) }()
		w.waitUntil("the problem ends", time.Second, func() bool { return !w.reportsProblem(leader, "log_blocked") })
	})
}
