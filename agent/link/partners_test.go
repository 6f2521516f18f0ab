package link_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
)

// host is one host's Partners and its recorded callbacks.
type host struct {
	*partner.Partners
	name, address string
	asked         list[string]
	answers       list[string]
	states        list[link.SessionState]
	strangers     list[string] // partners that know no pair with this host
	rejections    list[string] // reasons for which this host rejected callers
	end           func()

	mu        sync.Mutex
	reply     func(ctx context.Context, from string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error)
	described []byte // by itself
}

func newHost(t *testing.T, n *network, name string) *host { return newHostAs(t, n, name, nil) }

// newHostAs returns a host with an identity; a nil Keeper disables authentication.
func newHostAs(t *testing.T, n *network, name string, who *identity.Keeper, clients ...vip.ClientTracker) *host {
	t.Helper()
	h := &host{name: name, address: name + ".example:7412"}
	h.reply = func(_ context.Context, _ string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
		return says, nil
	}
	h.Partners = partner.NewPartners(partner.Options{
		Host: name, Start: "start of " + name, Dial: n.dial, Identity: who, Clients: clients,
		OnAnswer: func(partner string, sequence uint64, says []lease.PartnerMessage) {
			h.answers.add(fmt.Sprintf("%s %d %d", partner, sequence, len(says)))
		},
		OnAsk: func(ctx context.Context, from string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
			h.asked.add(from + " " + epochs(says))
			h.mu.Lock()
			reply := h.reply
			h.mu.Unlock()
			return reply(ctx, from, says)
		},
		OnState: h.states.add, OnStranger: h.strangers.add, OnTurnedAway: h.rejections.add, OnDescribe: h.description,
		OnPassword: func(partner, pair string) string { return partner + " of " + pair }, OnReadCatalog: readCatalog,
		OnServerCertificate: serverCertificate,
	})
	ctx, cancel := context.WithCancel(t.Context())
	listener := n.listen(h.address)
	var running sync.WaitGroup
	running.Go(func() {
		if err := h.Run(ctx); err != nil {
			t.Errorf("run: %v", err)
		}
	})
	running.Go(func() {
		if err := h.Serve(ctx, listener); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	h.end = sync.OnceFunc(func() {
		cancel()
		running.Wait()
	})
	return h
}

func epochs(says []lease.PartnerMessage) string {
	var s []string
	for _, say := range says {
		s = append(s, fmt.Sprint(say.Epoch))
	}
	return strings.Join(s, ",")
}

// sendRequest sends a request whose epoch equals its sequence, to identify it.
func (h *host) sendRequest(partner string, sequence uint64) {
	h.Send(partner, sequence, []lease.PartnerMessage{{Pair: "p-1", Epoch: protocol.Epoch(sequence)}})
	synctest.Wait()
}

func (h *host) set(reply func(context.Context, string, []lease.PartnerMessage) ([]lease.PartnerMessage, error)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reply = reply
}

// newLinkedHosts returns two partner hosts with open links.
func newLinkedHosts(t *testing.T) (*network, *host, *host) {
	t.Helper()
	n := newNetwork()
	a, b := newHost(t, n, "db1"), newHost(t, n, "db2")
	a.SetPeers(map[string]string{"db2": b.address})
	b.SetPeers(map[string]string{"db1": a.address})
	synctest.Wait()
	return n, a, b
}

func TestPartnersTalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		says := []lease.PartnerMessage{
			{
				Pair: "p-1", Epoch: 4, Primary: "db1", Revision: 9, Longest: 3 * time.Second, Released: 3,
				ReleasedEverything: true, AskLease: true, ReleaseAsked: 4,
				Engine: lease.Observation{Running: true, Role: lease.RolePrimary, Position: 77, Commits: lease.CommitsHeld},
			},
			{Pair: "p-2", Refused: "FORMING"},
		}
		var got []lease.PartnerMessage
		b.set(func(_ context.Context, from string, asked []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
			expect(t, "from", from, "db1")
			got = asked
			return []lease.PartnerMessage{{Pair: "p-1", Epoch: 4, Lease: 3 * time.Second}}, nil
		})
		a.Send("db2", 1, says)
		synctest.Wait()
		expect(t, "asked", got, says)
		expect(t, "answers", a.answers.all(), []string{"db2 1 1"})
		expect(t, "states", a.states.all(), []link.SessionState{{Endpoint: b.address, Node: "db2", Up: true}})

		b.sendRequest("db1", 1)
		expect(t, "answers the other way", b.answers.all(), []string{"db1 1 1"})
		a.sendRequest("stranger", 2) // not a configured peer
	})
}

// TestLinkCutAndBack: requests do not block during a partition, and the first ones after it are answered.
func TestLinkCutAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		a.sendRequest("db2", 1)
		n.cut(b.address)
		sequence := uint64(1)
		beat := func(d time.Duration) {
			for began := time.Now(); time.Since(began) < d; {
				sequence++
				before := time.Now()
				a.sendRequest("db2", sequence)
				if took := time.Since(before); took != 0 {
					t.Errorf("sending took %v", took)
				}
				time.Sleep(500 * time.Millisecond)
			}
		}
		a.answers.drain()
		beat(900 * time.Millisecond)
		expect(t, "up before the response timeout", len(a.states.all()), 1)
		beat(30 * time.Second)
		expect(t, "answers during the partition", len(a.answers.all()), 0)
		first := a.states.all()[1]
		expect(t, "states", first.Detail, "requests went unanswered for 1.5s")

		n.heal(b.address)
		beat(6 * time.Second) // the rest of a hanging dial, plus the maximum backoff
		if len(a.answers.drain()) == 0 {
			t.Error("no answers after the partition")
		}
		beat(10 * time.Second)
		expect(t, "answers in 10 s", len(a.answers.all()), 20)
	})
}

// TestPartnerComesBackSoon: a partner's agent that is restarted is reached again within its back-off.
func TestPartnerComesBackSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newLinkedHosts(t)
		defer a.end()
		b.end() // long enough to reach the maximum backoff
		n.refuseDials(b.address)
		time.Sleep(time.Minute)
		b = newHost(t, n, "db2")
		time.Sleep(2 * time.Second)
		const well = 20
		for sequence := uint64(1); sequence <= well; sequence++ {
			a.sendRequest("db2", sequence)
			time.Sleep(500 * time.Millisecond)
		}
		b.end()
		n.refuseDials(b.address)
		synctest.Wait()
		states := a.states.all()
		expect(t, "up", states[len(states)-1].Up, false)
		b = newHost(t, n, "db2")
		defer b.end()
		time.Sleep(200 * time.Millisecond)
		a.sendRequest("db2", well+1)
		expect(t, "answers", len(a.answers.all()), well+1)
	})
}

// TestPartnersDoNotWaitForEachOther: one partner is a black hole, another's agent does not answer.
func TestPartnersDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := newHost(t, n, "db1")
		defer a.end()
		peers := map[string]string{}
		for _, name := range []string{"hole", "stuck", "well"} {
			b := newHost(t, n, name)
			defer b.end()
			peers[name] = b.address
			if name == "stuck" {
				b.set(func(ctx context.Context, _ string, _ []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				})
			}
		}
		a.SetPeers(peers)
		synctest.Wait()
		n.cut(peers["hole"])
		for sequence := range uint64(20) {
			for name := range peers {
				a.sendRequest(name, sequence+1)
			}
			time.Sleep(500 * time.Millisecond)
		}
		expect(t, "answers", len(a.answers.all()), 20)
		for _, answer := range a.answers.all() {
			if !strings.HasPrefix(answer, "well ") {
				t.Errorf("answer %q", answer)
			}
		}
	})
}

// TestSlowAnswers: while the agent is busy, timed-out and superseded requests are dropped, and the newest is
// answered.
func TestSlowAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		b.set(func(ctx context.Context, _ string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
			if says[0].Epoch == 1 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return says, nil
		})
		began := time.Now()
		for sequence := uint64(1); sequence <= 4; sequence++ {
			a.sendRequest("db2", sequence)
			time.Sleep(200 * time.Millisecond)
		}
		expect(t, "asked while the first waits", b.asked.all(), []string{"db1 1"})
		synctest.Sleep(time.Second - time.Since(began))
		expect(t, "asked", b.asked.all(), []string{"db1 1", "db1 4"})
		expect(t, "answers", a.answers.all(), []string{"db2 4 1"})
		expect(t, "states", a.states.all(), []link.SessionState{{Endpoint: b.address, Node: "db2", Up: true}})
	})
}

// TestBlockedPartner: the partner accepts the stream but does not read. Newer requests replace queued ones.
func TestBlockedPartner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := newHost(t, n, "db1")
		defer a.end()
		fake := &rawPartner{handle: func(stream linkServer) error {
			<-stream.Context().Done()
			return nil
		}}
		defer fake.serve(n, "db2.example:7412")()
		a.SetPeers(map[string]string{"db2": "db2.example:7412"})
		synctest.Wait()
		says := make([]lease.PartnerMessage, 100)
		for i := range says {
			says[i] = lease.PartnerMessage{Pair: "p", Refused: strings.Repeat("x", 1000)}
		}
		began := time.Now()
		for sequence := uint64(1); sequence < 100; sequence++ {
			a.Send("db2", sequence, says)
			synctest.Wait()
		}
		expect(t, "time that sending took", time.Since(began), time.Duration(0))
	})
}

// TestStuckSocket: a blocked connection is replaced after the response timeout, without a graceful close.
func TestStuckSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		a.sendRequest("db2", 1)
		n.blockWrites(b.address)
		a.sendRequest("db2", 2)
		synctest.Sleep(1600 * time.Millisecond)
		expect(t, "dials", len(n.dialled(b.address)), 2)
		a.sendRequest("db2", 3)
		expect(t, "answers", a.answers.all(), []string{"db2 1 1", "db2 3 1"})
		n.blockWrites(b.address)
		a.sendRequest("db2", 4)
		began := time.Now()
		a.end()
		expect(t, "time to stop", time.Since(began), time.Duration(0))
	})
}

func TestSetPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		a.sendRequest("db2", 1)
		a.SetPeers(map[string]string{"db2": b.address}) // no change
		synctest.Wait()
		expect(t, "dials", len(n.dialled(b.address)), 1)

		const moved = "db2.example:9999"
		n.mu.Lock()
		n.listeners[moved] = n.listeners[b.address]
		n.mu.Unlock()
		a.states.drain()
		a.SetPeers(map[string]string{"db2": moved, "db1": a.address, "nowhere": ""})
		synctest.Wait()
		a.sendRequest("db2", 2)
		states := a.states.drain()
		slices.SortFunc(states, func(x, y link.SessionState) int { return strings.Compare(x.Endpoint, y.Endpoint) })
		expect(t, "states", states, []link.SessionState{
			{
				Endpoint: b.address, Node: "db2", Reason: link.ReasonNotReached,
				Detail: "the address no longer belongs to a partner", Forgotten: true,
			},
			{Endpoint: moved, Node: "db2", Up: true},
		})
		expect(t, "dials of itself", len(n.dialled(a.address)), 1) // that of db2

		a.SetPeers(nil)
		synctest.Wait()
		expect(t, "states", a.states.drain(), []link.SessionState{{
			Endpoint: moved, Node: "db2", Reason: link.ReasonNotReached,
			Detail: "the address no longer belongs to a partner", Forgotten: true,
		}})
		a.sendRequest("db2", 3)
		expect(t, "answers", a.answers.all(), []string{"db2 1 1", "db2 2 1"})
	})
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		b := newHost(t, n, "db2")
		defer b.end()
		conn := dialHost(t, n, b.address)
		defer conn.Close()
		for _, service := range []string{"", "witness.v1.PartnerService"} {
			got, err := healthv1.NewHealthClient(conn).Check(t.Context(), &healthv1.HealthCheckRequest{Service: service})
			if err != nil || got.GetStatus() != healthv1.HealthCheckResponse_SERVING {
				t.Errorf("health of %q: %v, %v", service, got, err)
			}
		}
	})
}

// TestOverTCP goes over real sockets, and so in real time.
func TestOverTCP(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	answered := make(chan uint64, 100)
	a := partner.NewPartners(partner.Options{
		Host: "db1", Start: "s", OnAnswer: func(_ string, sequence uint64, _ []lease.PartnerMessage) { answered <- sequence },
	})
	b := partner.NewPartners(partner.Options{
		Host: "db2", Start: "s",
		OnAsk: func(_ context.Context, _ string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
			return says, nil
		},
	})
	address := listener.Addr().String()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() {
		if err := a.Run(ctx); err != nil {
			t.Errorf("run: %v", err)
		}
	})
	running.Go(func() {
		if err := b.Serve(ctx, listener); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	a.SetPeers(map[string]string{"db2": address})
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for sequence := uint64(1); ctx.Err() == nil; sequence++ {
		a.Send("db2", sequence, []lease.PartnerMessage{{Pair: "p-1"}})
		select {
		case <-answered:
			cancel()
		case <-ticker.C:
		}
	}
	running.Wait()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error("no answer")
	}
}

// TestServeEndsWithItsListener: an agent whose partners cannot reach it must know.
func TestServeEndsWithItsListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		listener := n.listen("db1.example:7412")
		if err := listener.Close(); err != nil {
			t.Fatal(err)
		}
		p := partner.NewPartners(partner.Options{Host: "db1"})
		if err := p.Serve(t.Context(), listener); err == nil {
			t.Error("serving on a closed listener ended without an error")
		}
	})
}
