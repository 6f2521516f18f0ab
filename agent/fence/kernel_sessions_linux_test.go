package fence

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// newWithheldSessions withholds the answer "x" from a client of each kind, on a primary that needs no lease.
func newWithheldSessions(t *testing.T) *withheldClients {
	w := &withheldClients{testNetwork: newTestNetwork(t)}
	w.startAgent(Right{Endless: true}, nil)
	server := w.host.startServer(servicePort)
	sessions := lease.Sessions{}
	for i, route := range []struct {
		from *testHost
		to   netip.Addr
	}{{w.client, w.host.ip4}, {w.client, w.host.ip6}, {w.partner, w.host.ip4}, {w.host, netip.MustParseAddr("127.0.0.1")}} {
		c, err := route.from.dial(netip.AddrPortFrom(route.to, servicePort))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		client := c.LocalAddr().(*net.TCPAddr).AddrPort()
		session := lease.Session{Addr: client.Addr().Unmap(), Port: client.Port()}
		if i == 0 {
			session.Addr = netip.Addr{} // The database shows a host name.
		}
		sessions[session] = struct{}{}
		w.clients = append(w.clients, c)
	}
	var accepted []net.Conn
	for _, c := range w.clients {
		accepted = append(accepted, server.acceptedConn(t, c))
	}
	w.k.SetSessions("main", lease.SessionDecision{Withheld: sessions})
	eventually(t, "withheld", func() bool {
		rules := newNetRules(table, int(w.host.file.Fd()))
		defer func() { _ = rules.close() }()
		found, err := rules.listWithheldSessions(w.newService("main"))
		return err == nil && len(found) == len(sessions)
	})
	for _, c := range accepted {
		if _, err := io.WriteString(c, "x"); err != nil {
			t.Fatal(err)
		}
	}
	if !w.client.canReach(w.host.addrPort(servicePort)) || !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("another connection of the same host gets no answer")
	}
	server.stop()
	w.wantSilence()
	return w
}

func TestKernelWithholdsSessions(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(w *withheldClients)
		want string
	}{
		"delivered":      {func(w *withheldClients) { w.k.SetSessions("main", lease.SessionDecision{}) }, "x"},
		"discarded":      {func(w *withheldClients) { w.k.SetSessions("main", lease.SessionDecision{Discard: true}) }, ""},
		"agent restarts": {func(w *withheldClients) { w.startAgent(Right{Endless: true}, nil) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWithheldSessions(t)
			c.end(w)
			for _, client := range w.clients {
				_ = client.(*net.TCPConn).SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second})
				_ = client.SetReadDeadline(time.Now().Add(waitTimeout))
				if got, err := io.ReadAll(client); string(got) != c.want || errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%v read %q, %v; want %q", client.LocalAddr(), got, err, c.want)
				}
			}
		})
	}
}
