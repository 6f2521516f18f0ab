package gate

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Without a primary a client waits, and is connected once there is one.
func TestWaits(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h, other := newHouse(t, plain, nil), newHouse(t, plain, nil)
		other.routeLocal(time.Minute)
		waits := func() *net.TCPConn {
			c := h.dial()
			if _, err := io.WriteString(c, "first "); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the client waits", func() bool { return h.Stats().Waiting == 1 })
			return c
		}
		served := func(c *net.TCPConn) {
			t.Helper()
			got := make([]byte, 6)
			if _, err := io.ReadFull(c, got); err != nil || string(got) != "first " {
				t.Fatalf("got %q, %v", got, err)
			}
			roundTrip(t, c, "second")
		}
		c := waits()
		h.routeLocal(time.Minute)
		served(c)
		h.Route(Route{})
		mustReset(t, c)
		c = waits()
		h.routeToPartner(other)
		served(c)
		// A lease that has already expired on arrival admits no client.
		h.Route(Route{})
		c = waits()
		h.routeLocal(-time.Millisecond)
		time.Sleep(20 * time.Millisecond)
		if s := h.Stats(); s.Waiting != 1 {
			t.Errorf("with an expired lease: %+v", s)
		}
		h.routeLocal(time.Minute)
		served(c)
	})
}

func TestWaitEnds(t *testing.T) {
	h := newHouse(t, false, func(o *Options) { o.Wait = 100 * time.Millisecond })
	began := time.Now()
	mustReset(t, h.dial())
	if took := time.Since(began); took < 100*time.Millisecond || took > waitTimeout/2 {
		t.Errorf("refused after %v", took)
	}
	eventually(t, "it is counted", func() bool { return countRefusals(h, refusedNoRoute) == 1 })
	// Without any wait there is one attempt.
	h = newHouse(t, false, func(o *Options) { o.Wait = 0 })
	h.routeLocal(time.Minute)
	roundTrip(t, h.dial(), "at once")
}

func countRefusals(h *testGate, reason string) int {
	return int(counterValue(h.t, h.m.refused.WithLabelValues(reason)))
}

// counterValue returns a counter's current value.
func counterValue(t testing.TB, c prometheus.Collector) float64 {
	t.Helper()
	reg := prometheus.NewRegistry()
	reg.MustRegister(c)
	families, err := reg.Gather()
	if err != nil || len(families) != 1 {
		t.Fatalf("%v, %v", families, err)
	}
	return families[0].GetMetric()[0].GetCounter().GetValue()
}

// A client that disconnects while waiting frees its slot immediately.
func TestLeavesWhileWaiting(t *testing.T) {
	ends := map[string]func(c *net.TCPConn){
		"close":         func(c *net.TCPConn) { _ = c.Close() },
		"reset":         func(c *net.TCPConn) { resetConn(c) },
		"after sending": func(c *net.TCPConn) { _, _ = io.WriteString(c, "hello"); _ = c.Close() },
		"half-close": func(c *net.TCPConn) {
			_ = c.CloseWrite()
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t, false, nil)
			c := h.dial()
			eventually(t, "it waits", func() bool { return h.Stats().Waiting == 1 })
			end(c)
			eventually(t, "its slot is free", func() bool { return h.clients.Load() == 0 })
			if n := countRefusals(h, clientGone); n != 1 {
				t.Errorf("counted %d times", n)
			}
		})
	}
}

// The route is local, but the database does not accept connections yet.
func TestDatabaseComesLater(t *testing.T) {
	h := newHouse(t, false, nil)
	h.routeLocal(time.Minute)
	_ = h.db.listen.Close()
	c := h.dial()
	eventually(t, "the dial is retried", func() bool {
		return counterValue(t, h.m.dialErrors.WithLabelValues(localName)) >= 2
	})
	l, err := net.Listen("tcp", h.db.address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go h.db.acceptLoop(l)
	roundTrip(t, c, "hello")
}

// A dial to an unresponsive database is canceled at lease expiry, before its own timeout, and the client goes to
// the next primary.
func TestLeaseExpiresWhileDialing(t *testing.T) {
	other := newHouse(t, false, nil)
	other.routeLocal(time.Minute)
	var h *testGate
	ended := make(chan error, 1)
	h = newHouse(t, false, func(o *Options) {
		dial := o.Dial
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == other.address {
				return dial(ctx, address)
			}
			h.routeToPartner(other)
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		}
	})
	h.routeLocal(time.Minute)
	roundTrip(t, h.dial(), "hello")
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the attempt ended with %v, want %v", err, context.Canceled)
	}
}

func TestMaxConnections(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		h := newHouse(t, plain, func(o *Options) { o.MaxConnections = 2 })
		waiting := h.dial()
		eventually(t, "one waits", func() bool { return h.Stats().Waiting == 1 })
		h.routeLocal(time.Minute)
		roundTrip(t, waiting, "a")
		second := h.dial()
		roundTrip(t, second, "b")
		mustRefuse(t, h.address)
		if n := countRefusals(h, refusedFull); n != 1 {
			t.Errorf("refused %d", n)
		}
		_ = second.Close()
		eventually(t, "one client has disconnected", func() bool { return h.clients.Load() == 1 })
		roundTrip(t, h.dial(), "c")
		roundTrip(t, waiting, "d")
	})
}

func TestAllow(t *testing.T) {
	tests := []struct {
		name  string
		host  string
		allow []string
		ok    bool
	}{
		{"all", "127.0.0.1", nil, true},
		{"the address", "127.0.0.1", []string{"127.0.0.1/32"}, true},
		{"the network", "127.0.0.1", []string{"10.0.0.0/8", "127.0.0.0/8"}, true},
		{"another", "127.0.0.1", []string{"10.0.0.0/8"}, false},
		{"another family", "127.0.0.1", []string{"::/0"}, false},
		{"IPv6", "::1", []string{"::1/128"}, true},
		{"IPv4 only", "::1", []string{"0.0.0.0/0"}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h := newHouseOn(t, tt.host, false, func(o *Options) {
				for _, a := range tt.allow {
					o.Allow = append(o.Allow, netip.MustParsePrefix(a))
				}
			})
			h.Route(Route{Local: true, Endless: true})
			if tt.ok {
				roundTrip(t, h.dial(), "hello")
				return
			}
			mustRefuse(t, h.address)
			if n := countRefusals(h, refusedAddress); n != 1 || h.db.connCount() != 0 {
				t.Errorf("refused %d, at the database %d", n, h.db.connCount())
			}
		})
	}
}

// A gate serves one listener at a time, and can serve another afterwards.
func TestSecondListener(t *testing.T) {
	h := newHouse(t, false, nil)
	h.routeLocal(time.Minute)
	c := h.dial()
	roundTrip(t, c, "hello")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Serve(t.Context(), l); err == nil {
		t.Error("it serves two listeners")
	}
	roundTrip(t, c, "still")
	h.stop()
	mustReset(t, c)
	if _, err := net.DialTimeout("tcp", h.address, time.Second); err == nil {
		t.Error("the port is still open after the gate stopped")
	}
	h.Route(Route{})
}

// Serve returns an error if it can no longer accept clients.
func TestListenerLost(t *testing.T) {
	g := New(Options{Clock: clockFrom(time.Now())})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	if err := g.Serve(t.Context(), l); !errors.Is(err, net.ErrClosed) {
		t.Errorf("serve: %v", err)
	}
}

// The gate survives temporary accept failures.
func TestOutOfDescriptors(t *testing.T) {
	g := New(Options{Clock: clockFrom(time.Now()), Wait: waitTimeout})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	poor := &exhaustedListener{Listener: l, failures: 3}
	served := make(chan error, 1)
	go func() { served <- g.Serve(t.Context(), poor) }()
	c := dial(t, l.Addr().String())
	eventually(t, "the client is accepted", func() bool { return g.Stats().Waiting == 1 })
	_ = c.Close()
	eventually(t, "the client is released", func() bool { return g.Stats().Waiting == 0 })
	_ = l.Close()
	if err := <-served; err == nil {
		t.Error("no error for a closed listener")
	}
}

// exhaustedListener fails as if the process had run out of file descriptors.
type exhaustedListener struct {
	net.Listener
	failures int
}

func (p *exhaustedListener) Accept() (net.Conn, error) {
	if p.failures > 0 {
		p.failures--
		return nil, os.NewSyscallError("accept4", syscall.EMFILE)
	}
	return p.Listener.Accept()
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	a := newHouse(t, false, func(o *Options) { o.Instance, o.Registerer = "a", reg })
	b := newHouse(t, false, func(o *Options) { o.Instance, o.Registerer = "b", reg })
	a.routeLocal(time.Minute)
	b.routeToPartner(a)
	roundTrip(t, b.dial(), "hello")
	values := func() map[string]float64 {
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				name := f.GetName()
				for _, l := range m.GetLabel() {
					if l.GetName() != "instance_name" { // the same as instance
						name += " " + l.GetValue()
					}
				}
				got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
		return got
	}
	var got map[string]float64
	eventually(t, "the counters are updated after the response", func() bool {
		got = values()
		return got["witness_agent_gate_bytes_total to_client a"] > 0 &&
			got["witness_agent_gate_bytes_total to_client b"] > 0 && got["witness_agent_gate_waiting b"] == 0
	})
	for name, want := range map[string]float64{
		"witness_agent_gate_connections local a":     1,
		"witness_agent_gate_connections partner a":   0,
		"witness_agent_gate_connections partner b":   1,
		"witness_agent_gate_accepted_total b":        1,
		"witness_agent_gate_bytes_total to_client b": 5,
		"witness_agent_gate_bytes_total to_client a": 5,
		"witness_agent_gate_wait_seconds b":          1,
		"witness_agent_gate_waiting b":               0,
		"witness_agent_gate_cuts_total b":            0,
	} {
		if v, ok := got[name]; !ok || v != want {
			t.Errorf("%s = %v (present: %t), want %v", name, v, ok, want)
		}
	}
	a.stop()
	b.stop()
	if got := values(); len(got) > 0 {
		t.Errorf("metrics of gates that have stopped: %v", got)
	}
}
