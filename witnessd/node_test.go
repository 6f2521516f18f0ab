package witnessd_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// TestLostLeader checks guarantee G3: losing the leader changes no pair, and agents see only a brief gap in
// answers.
func TestLostLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := armedPair(t)
		leader := w.waitLeader()
		before := w.getPair(leader)
		w.net.Isolate(leader)
		lost, granted := time.Now(), a.leaseCount()
		w.waitUntil("leases from the next leader", 2*time.Second, func() bool { return a.leaseCount() > granted+1 })
		t.Logf("leases again %v after the leader was lost", time.Since(lost))
		time.Sleep(5 * time.Second)
		after := w.getPair(w.anyFollower())
		if after.GetEpoch() != before.GetEpoch() || after.GetPrimary() != "a" {
			t.Errorf("epoch %d of %s became epoch %d of %s", before.GetEpoch(), before.GetPrimary(),
				after.GetEpoch(), after.GetPrimary())
		}
		if ends := a.sessionErrors(); len(ends) > 0 {
			t.Errorf("the session on another node broke: %v", ends)
		}
		w.net.Rejoin(leader)
		w.waitUntil("the lost node follows", 5*time.Second, func() bool {
			st, err := w.localStatus(leader)
			return err == nil && st.GetReady() && st.GetLeader() != leader
		})
	})
}

// TestStoppedLeader: a stopping leader transfers the leadership, and its agents move to other nodes.
func TestStoppedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t) // b's session is with the leader
		leader := w.waitLeader()
		granted := a.leaseCount()
		stopped := time.Now()
		w.stop(leader)
		w.waitUntil("leases from the next leader", time.Second, func() bool { return a.leaseCount() > granted+1 })
		t.Logf("leases again %v after SIGTERM", time.Since(stopped))
		if ends := b.sessionErrors(); len(ends) == 0 || status.Code(ends[0]) != codes.Unavailable {
			t.Errorf("the session with the stopped node ended with %v", ends)
		} else {
			wantReason(t, ends[0], "STOPPING")
		}
	})
}

// TestNoLeader: without a quorum heartbeats go unanswered and calls fail promptly. Service resumes afterwards.
func TestNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := armedPair(t)
		for _, id := range w.ids {
			w.net.Isolate(id)
		}
		// The client and the agents still reach every node, over separate links.
		w.net.HealAll()
		for _, x := range w.ids {
			for _, y := range w.ids {
				if x != y {
					w.net.Cut(x, y)
				}
			}
		}
		time.Sleep(2 * time.Second)
		granted := a.leaseCount()
		asked := time.Now()
		_, err := w.adminClient("n1").GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "sales"})
		wantReason(t, err, "NO_LEADER")
		if waited := time.Since(asked); waited < time.Second || waited > 3*time.Second {
			t.Errorf("refused after %v, want about 2s", waited)
		}
		if r, err := w.adminClient("n1").GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "sales", Stale: true}); err != nil ||
			!r.GetPair().GetAsOf().GetStale() || r.GetPair().GetPrimary() != "a" {
			t.Errorf("stale: %v, %v", r, err)
		}
		st, err := w.witnessClient("n1").GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil || st.GetLeader() != "" || st.GetReady() || st.GetNode() != "n1" {
			t.Errorf("status: %v, %v", st, err)
		}
		if got := w.healthStatus("n1", ""); got != healthv1.HealthCheckResponse_NOT_SERVING {
			t.Errorf("health without a leader: %v", got)
		}
		if a.leaseCount() != granted {
			t.Error("a lease was granted without a quorum")
		}
		w.net.HealAll()
		w.waitUntil("leases again", 3*time.Second, func() bool { return a.leaseCount() > granted })
		w.waitLeader()
		time.Sleep(200 * time.Millisecond)
		if got := w.healthStatus("n1", "witness.v1.AgentService"); got != healthv1.HealthCheckResponse_SERVING {
			t.Errorf("health with a leader: %v", got)
		}
		if ends := a.sessionErrors(); len(ends) > 0 {
			t.Errorf("the agent's session broke: %v", ends)
		}
	})
}

func (w *world) healthStatus(id, service string) healthv1.HealthCheckResponse_ServingStatus {
	r, err := healthv1.NewHealthClient(w.conn(id)).Check(w.t.Context(), &healthv1.HealthCheckRequest{Service: service})
	if err != nil {
		w.t.Errorf("health of %s: %v", id, err)
	}
	return r.GetStatus()
}

// TestForwardedOnce: a forwarded call is not forwarded again.
func TestForwardedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "witness-passed-on-by", "n9")
		node := w.anyFollower()
		start := time.Now()
		_, err := w.adminClient(node).ListPairs(ctx, &witnessv1.ListPairsRequest{})
		wantReason(t, err, "NOT_LEADER")
		if time.Since(start) > 100*time.Millisecond {
			t.Errorf("refused after %v, want at once", time.Since(start))
		}
	})
}

// TestFailover covers the scenario "primary host lost", with both agents on followers.
func TestFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		watch := w.watchEvents(w.anyFollower())
		a.setSilent(true)
		lost := time.Now()
		w.waitUntil("b is primary", 4*time.Second, func() bool { return w.getPair(w.ids[0]).GetPrimary() == "b" })
		took := time.Since(lost)
		if took < 2500*time.Millisecond || took > 3600*time.Millisecond {
			t.Errorf("failover after %v, want one lease", took)
		}
		w.waitUntil("b serves", time.Second, func() bool { return b.leaseCount() > 0 })
		w.waitUntil("PROCEDURE_DONE", time.Second, func() bool { return slices.Contains(watch(), "PROCEDURE_DONE") })
		a.setSilent(false)
		w.untilArmed()
		if p := w.getPair("n2"); p.GetEpoch() != 2 || p.GetMirror() != "a" {
			t.Errorf("after the failover: %v", p)
		}
	})
}

// watchEvents collects the kinds of events of a stream.
func (w *world) watchEvents(by string) func() []string {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.t.Context())
	stream, err := w.adminClient(by).WatchEvents(ctx, &witnessv1.WatchEventsRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := stream.Recv(); err != nil { // the stream's beginning
		w.t.Fatal(err)
	}
	got := make(chan string, 1000)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			m, err := stream.Recv()
			if err != nil {
				return
			}
			for _, e := range m.GetEvents() {
				got <- e.GetKind()
			}
		}
	}()
	w.t.Cleanup(func() { cancel(); <-done })
	var kinds []string
	return func() []string {
		for range len(got) {
			kinds = append(kinds, <-got)
		}
		return kinds
	}
}

// TestHostClaimed: of two agents with one host name the second is refused, also over a relay, and counted once.
func TestHostClaimed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := armedPair(t)
		conn := w.dial(w.anyFollower(), "impostor")
		defer conn.Close()
		stream, err := witnessv1.NewAgentServiceClient(conn).Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range []*witnessv1.SessionRequest{
			{Message: &witnessv1.SessionRequest_Hello{Hello: &witnessv1.Hello{Host: "a", AgentId: "other", Start: "1"}}},
			{Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: &witnessv1.Heartbeat{Sequence: 1}}},
		} {
			if err := stream.Send(m); err != nil {
				t.Fatal(err)
			}
		}
		for err == nil {
			_, err = stream.Recv()
		}
		wantReason(t, err, "HOST_CLAIMED")
		if n := w.countRejections("sessions"); n != 1 {
			t.Errorf("%v sessions are counted, want 1", n)
		}
	})
}

// TestBadSession: an invalid message ends the session with a reason.
func TestBadSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.waitLeader()
		hello := func(host string) *witnessv1.SessionRequest {
			return &witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Hello{
				Hello: &witnessv1.Hello{Host: host, AgentId: "i", Start: "1"},
			}}
		}
		beat := func(n int) *witnessv1.SessionRequest {
			return &witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Heartbeat{
				Heartbeat: &witnessv1.Heartbeat{Pairs: make([]*witnessv1.PairReport, n)},
			}}
		}
		unknown := beat(1)
		unknown.GetHeartbeat().Pairs[0] = &witnessv1.PairReport{Request: 99}
		for name, messages := range map[string][]*witnessv1.SessionRequest{
			"no hello":        {beat(0)},
			"bad host name":   {hello("a;b")},
			"hello twice":     {hello("a"), hello("a")},
			"too many pairs":  {hello("a"), beat(1000)},
			"unknown request": {hello("a"), unknown},
		} {
			stream, err := witnessv1.NewAgentServiceClient(w.conn("n1")).Session(t.Context())
			for _, m := range messages {
				if err == nil {
					err = stream.Send(m)
				}
			}
			for err == nil {
				_, err = stream.Recv()
			}
			if wantReason(t, err, "BAD_REQUEST"); t.Failed() {
				t.Fatal(name)
			}
		}
		if n := w.countRejections("request"); n != 5 {
			t.Errorf("%v bad sessions are counted, want 5", n)
		}
	})
}

// TestSingleNode: a single node works as a witness, for a trial or after a restore.
func TestSingleNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.waitLeader()
		w.createSales("n1")
		a := w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		w.untilArmed()
		w.waitUntil("leases", time.Second, func() bool { return a.leaseCount() > 1 })
	})
}

// TestManyPairs: with many pairs and agents on all nodes, losing the leader causes no failover. Then all
// primaries of one location fail at once.
func TestManyPairs(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pairs = 60
		w := newWorld(t, "n1", "n2", "n3")
		leader := w.waitLeader()
		var primaries []*host
		for i := range pairs {
			a, b := fmt.Sprintf("a%d", i), fmt.Sprintf("b%d", i)
			w.createPair(leader, fmt.Sprintf("pair-%d", i), a, b)
			order := []string{w.ids[i%3], w.ids[(i+1)%3], w.ids[(i+2)%3]}
			primaries = append(primaries, w.startAgent(a, order...))
			w.startAgent(b, order...)
		}
		armed := func() (n int) {
			for _, p := range w.listPairs(w.anyFollower()) {
				if p.GetRight() == witnessv1.Right_RIGHT_LEASED && p.GetFailoverReady() && p.GetProcedure() == nil {
					n++
				}
			}
			return n
		}
		w.waitUntil("all pairs are armed", 10*time.Second, func() bool { return armed() == pairs })
		w.stop(leader)
		time.Sleep(10 * time.Second)
		for _, p := range w.listPairs(w.anyFollower()) {
			if p.GetEpoch() != 1 {
				t.Errorf("pair %s is at epoch %d", p.GetName(), p.GetEpoch())
			}
		}
		for _, h := range primaries {
			h.setSilent(true)
		}
		time.Sleep(4 * time.Second)
		for _, p := range w.listPairs(w.anyFollower()) {
			if p.GetEpoch() != 2 {
				t.Errorf("pair %s is at epoch %d: %v", p.GetName(), p.GetEpoch(), p.GetFailoverBlocked())
			}
		}
	})
}
