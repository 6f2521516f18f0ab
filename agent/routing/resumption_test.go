package routing

import (
	"io"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
)

// restartedPrimary returns the state of an agent that starts at second 10, with an inherited lease.
func restartedPrimary(until lease.Instant) lease.State {
	file := lease.File{Pair: "p", Epoch: 1, Primary: "db1", Mirror: "db2"}
	file.Timing.Lease = 3 * time.Second
	return lease.New("db1", file, true, lease.Mark{Epoch: 1, Until: until}, atSecond(10))
}

func TestResumptionEnds(t *testing.T) {
	leased, renewed := restartedPrimary(atSecond(12)), restartedPrimary(atSecond(60))
	deposed := leased
	deposed.File.Epoch, deposed.File.Primary = 2, "db2"
	stopped, _ := lease.Step(leased, lease.EngineObserved{Engine: lease.Observation{Began: atSecond(10)}}, atSecond(10))
	for name, c := range map[string]struct {
		first, then lease.State
		at          lease.Instant
		want        bool
	}{
		"renewed in time":  {leased, renewed, atSecond(11), false},
		"renewed too late": {leased, renewed, atSecond(12), true},
		"started too late": {restartedPrimary(atSecond(9)), renewed, atSecond(11), true},
		"deposed":          {leased, deposed, atSecond(11), true},
		"database is down": {leased, stopped, atSecond(11), true},
		"never confirmed":  {renewed, renewed, atSecond(15), true},
	} {
		r := newResumption(&c.first, atSecond(10))
		if r.update(&c.then, false, c.at); r.hasEnded() != c.want {
			t.Errorf("%s: ended is %t, want %t", name, r.hasEnded(), c.want)
		}
	}
}

// An address may expire while the agent is down, or be removed later. Its return must not depend on the witness.
func TestRestartedPrimaryRestoresItsAddresses(t *testing.T) {
	now := atSecond(10)
	for name, c := range map[string]struct {
		mark lease.Mark
		role lease.Role
		want bool
	}{
		"exposed":          {lease.Mark{Epoch: 1, Endless: true}, lease.RolePrimary, true},
		"not promoted yet": {lease.Mark{Epoch: 1, Endless: true}, lease.RoleMirror, false},
		"leased":           {lease.Mark{Epoch: 1, Until: atSecond(12)}, lease.RolePrimary, true},
		"lease has ended":  {lease.Mark{Epoch: 1, Until: atSecond(11)}, lease.RolePrimary, false},
	} {
		s := lease.New("db1", restartedPrimary(0).File, true, c.mark, now)
		seen := lease.Observation{Began: now, Running: true, Run: "1", Role: c.role}
		s, _ = lease.Step(s, lease.EngineObserved{Engine: seen}, now)
		if st := s.Status(atSecond(11)); st.Serving || servesDirectClients(st) != c.want {
			t.Errorf("%s: confirmed: %t, gets its addresses: %t", name, st.Serving, servesDirectClients(st))
		}
	}
}

// startEchoRouter runs a primary's gate in front of an echo server.
func startEchoRouter(t *testing.T, running *sync.WaitGroup) (*gateRouter, string) {
	t.Helper()
	database := listenLoopback(t)
	running.Go(func() {
		for conn, err := database.Accept(); err == nil; conn, err = database.Accept() {
			running.Go(func() { _, _ = io.Copy(conn, conn); _ = conn.Close() })
		}
	})
	return startRouter(t, running, database.Addr().String())
}

func TestInheritedSessionsWaitForTheMirror(t *testing.T) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	router, address := startEchoRouter(t, &running)
	if router.updateRoute(routeInput{local: true, servesFor: -1}, 0); !dialEcho(t, address)() {
		t.Fatal("the gate does not serve")
	}
	r, s, now := newRouter(t, config.Instance{}, nil), new(restartedPrimary(atSecond(12))), atSecond(10)
	r.gate, r.accepting = *router, true
	r.resume, r.suspended = newResumption(s, now), new(lease.NewWithholder(true, now))
	r.RecordEvent(s, lease.WitnessLease{}, now)
	for _, flushed := range []uint64{99, 100} {
		now++
		r.RecordEvent(s, lease.EngineObserved{Engine: lease.Observation{
			Began: now, Run: "1", Role: lease.RolePrimary, MirrorAttached: true, Position: 100, MirrorFlushed: flushed,
		}}, now)
		r.ReviewSessions(t.Context(), s, lease.AnswersDelivered, true, now)
		if waiting := r.suspended != nil; waiting != (flushed < 100) {
			t.Errorf("the mirror has %d of 100 bytes, and waiting is %t", flushed, waiting)
		}
	}
}

// The primary's gate keeps forwarding throughout, so only the mirror's gate can end the session.
func TestGateLeavesADeposedPrimaryButNotARestartedOne(t *testing.T) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	primary, primaryGate := startEchoRouter(t, &running)
	mirror, mirrorGate := startRouter(t, &running, "")
	primary.updateRoute(routeInput{local: true, servesFor: -1, partnerGate: mirrorGate}, 0)
	r, s := newRouter(t, config.Instance{}, nil), stateOf("db2", 1, "db1")
	r.gate, r.peer = *mirror, partnerStatus{epoch: 1, serving: true, gate: primaryGate}
	r.routeClients(s, lease.Status{}, 1)
	works := dialEcho(t, mirrorGate)
	r.RecordMessage(s, "db1", lease.PartnerMessage{Epoch: 1, Resuming: true}, 1)
	if r.routeClients(s, lease.Status{}, 1); !works() {
		t.Fatal("cut by a restart of the primary's agent")
	}
	s.File.Epoch, s.File.Primary = 2, "db2"
	if r.routeClients(s, lease.Status{}, 1); works() {
		t.Error("still connected to the deposed primary before the promotion")
	}
}
