package gate

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func TestActiveRoute(t *testing.T) {
	now := lease.Instant(1000)
	clock := func() lease.Instant { return now }
	w := newActiveRoute(Route{Local: true, Until: 1010})
	if !w.isOpen(clock) || w.closeIfExpired(1009) {
		t.Error("closed before its expiry")
	}
	if ok, earlier := w.renew(1020, clock); !ok || earlier {
		t.Error("a timely renewal was ignored")
	}
	if now = 1019; !w.isOpen(clock) {
		t.Error("closed before its new expiry")
	}
	if ok, earlier := w.renew(1019, clock); !ok || !earlier {
		t.Error("renew did not report an earlier expiry")
	}
	if w.isOpen(clock) {
		t.Error("still open at its expiry")
	}
	if ok, _ := w.renew(2000, clock); ok || w.isOpen(clock) {
		t.Error("reopened after its expiry")
	}
	for range 2 {
		if !w.closeIfExpired(now) {
			t.Error("it does not expire")
		}
	}
	w.close()
	<-w.done
	endlessly := newActiveRoute(Route{Local: true, Endless: true})
	if now = 1 << 62; !endlessly.isOpen(clock) || endlessly.closeIfExpired(now) {
		t.Error("an endless route expired")
	}
	if endlessly.close(); endlessly.isOpen(clock) {
		t.Error("a closed route is open")
	}
}

func TestLocal(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, nil)
		h.routeLocal(time.Minute)
		c := h.dial()
		roundTrip(t, c, "hello")
		h.routeLocal(2 * time.Minute)
		h.Route(Route{Local: true, Endless: true})
		roundTrip(t, c, "again")
		// Bytes are counted after they are forwarded.
		eventually(t, "all bytes are counted", func() bool {
			return h.Stats() == Stats{Local: 1, ToServers: 10, ToClients: 10}
		})
		_ = c.Close()
		eventually(t, "the relay is closed", func() bool { return h.Stats().Local == 0 })
		if s := h.Stats(); s.Cuts != 0 {
			t.Errorf("%+v", s)
		}
	})
}

func TestPartner(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		mirror, primary := newHouse(t, plain, nil), newHouse(t, plain, nil)
		primary.routeLocal(time.Minute)
		mirror.routeToPartner(primary)
		c := mirror.dial()
		roundTrip(t, c, "hello")
		if mirror.db.connCount() != 0 || primary.db.connCount() != 1 {
			t.Errorf("connections: %d at the mirror's database, %d at the primary's", mirror.db.connCount(), primary.db.connCount())
		}
		if s := mirror.Stats(); s.Partner != 1 || s.Local != 0 {
			t.Errorf("at the mirror's gate: %+v", s)
		}
		// This host gets a lease, and the partner is no longer primary.
		mirror.routeLocal(time.Minute)
		mustReset(t, c)
		roundTrip(t, mirror.dial(), "here")
		if mirror.db.connCount() != 1 {
			t.Error("the new connection is not at the new primary")
		}
		eventually(t, "the old relay is removed", func() bool { // the client is reset first
			s := mirror.Stats()
			return s.Partner == 0 && s.Local == 1 && s.Cuts == 1
		})
	})
}

func TestCut(t *testing.T) {
	end := map[string]func(h *testGate){
		"lease lost":    func(h *testGate) { h.Route(Route{}) },
		"to partner":    func(h *testGate) { h.Route(Route{Partner: "127.0.0.1:1"}) },
		"own clock":     func(h *testGate) { h.routeLocal(5 * time.Millisecond) },
		"late renewal":  func(h *testGate) { h.routeLocal(-time.Millisecond) },
		"serving again": func(h *testGate) { h.Route(Route{}); h.routeLocal(time.Minute) },
	}
	for name, end := range end {
		t.Run(name, func(t *testing.T) {
			forEachCarrier(t, func(t *testing.T, plain bool) {
				h := newHouse(t, plain, nil)
				arrivals := h.db.acceptedConns()
				for range 15 {
					h.routeLocal(time.Minute)
					c := h.dial()
					server := nextConn(t, arrivals)
					eventually(t, "the relay is running", func() bool { return h.Stats().Local == 1 })
					end(h)
					mustReset(t, c)
					if err := mustEnd(t, server); !plain && err == nil {
						t.Error("the database saw a clean EOF")
					}
					eventually(t, "it is counted", func() bool { return h.Stats().Local == 0 })
				}
				if s := h.Stats(); s.Cuts != 15 {
					t.Errorf("cuts: %+v", s)
				}
			})
		})
	}
}

// An earlier expiry must wake the timer, which would otherwise check only after [maxSleep].
func TestEarlierExpiryWakesTimer(t *testing.T) {
	now := lease.Instant(1000)
	g := New(Options{Clock: func() lease.Instant { return now }})
	for _, r := range []Route{
		{Local: true, Until: now.Add(time.Minute)}, {Local: true, Until: now.Add(5 * time.Millisecond)},
	} {
		g.Route(r)
		select {
		case <-g.wake:
		default:
			t.Errorf("not woken for %+v", r)
		}
		if got, want := g.expireRoute(t.Context()), min(r.Until.Sub(now), maxSleep); got != want {
			t.Errorf("with %+v it sleeps for %v, want %v", r, got, want)
		}
	}
	if now = now.Add(5 * time.Millisecond); g.expireRoute(t.Context()) != maxSleep || g.active != nil {
		t.Error("the lease did not expire on time")
	}
}

// Even without the gate's timer, data sent after expiry is not delivered.
func TestClockBeforeTransfer(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		for _, from := range []string{"client", "database"} {
			t.Run(from, func(t *testing.T) {
				var now atomic.Int64
				now.Store(1000)
				db := newDatabase(t, "127.0.0.1")
				arrivals := db.acceptedConns()
				g := New(Options{Clock: func() lease.Instant { return lease.Instant(now.Load()) }})
				if err := g.startCarriers(); err != nil {
					t.Fatal(err)
				}
				defer g.stopCarriers()
				w := newActiveRoute(Route{Local: true, Until: 2000})
				gateSide, client := socketPair(t)
				toServer := net.Conn(dial(t, db.address))
				if plain {
					toServer = opaque{toServer}
				}
				g.clients.Add(1)
				g.startRelay(&relay{route: w, client: gateSide, server: toServer})
				server := nextConn(t, arrivals)
				talk := func(from, to net.Conn) {
					if _, err := io.WriteString(from, "in time"); err != nil {
						t.Fatal(err)
					}
					got := make([]byte, 7)
					if _, err := io.ReadFull(to, got); err != nil {
						t.Fatal(err)
					}
				}
				talk(client, server)
				talk(server, client)
				// Nothing else reads the clock while the connection is idle.
				now.Store(2000)
				a, b := net.Conn(client), net.Conn(server)
				if from == "database" {
					a, b = b, a
				}
				if _, err := io.WriteString(a, "late"); err != nil {
					t.Fatal(err)
				}
				_ = b.SetReadDeadline(time.Now().Add(waitTimeout))
				if got, _ := io.ReadAll(b); len(got) > 0 {
					t.Errorf("%q was forwarded after expiry", got)
				}
				eventually(t, "it is cut", func() bool { return g.Stats().Cuts == 1 })
			})
		}
	})
}

// socketPair returns both ends of a TCP connection.
func socketPair(t *testing.T) (a, b *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	b = dial(t, l.Addr().String())
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn), b
}

// BenchmarkRenewal measures the cost to the agent's loop for each heartbeat.
func BenchmarkRenewal(b *testing.B) {
	clock := clockFrom(time.Now())
	g := New(Options{Clock: clock})
	r := Route{Local: true, PartnerHosts: loopbackAddrs()}
	for b.Loop() {
		r.Until = clock().Add(time.Minute)
		g.Route(r)
	}
}
