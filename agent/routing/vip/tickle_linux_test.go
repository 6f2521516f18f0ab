package vip

import (
	"errors"
	"net"
	"net/netip"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netns"
)

// runInside runs a function in a network namespace. Its sockets stay there.
func (l lab) runInside(space string, do func() error) {
	l.t.Helper()
	if err := runInside(space, do); err != nil {
		l.t.Fatal(err)
	}
}

func runInside(space string, do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread is not reused
		handle, err := netns.GetFromName(space)
		if err == nil {
			err = errors.Join(netns.Set(handle), handle.Close())
		}
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}

// connectClients connects to a new port of a host through both virtual addresses, without keepalives.
func (l lab) connectClients(space string) (service Service, clients, servers []net.Conn) {
	l.t.Helper()
	var listener net.Listener
	l.runInside(space, func() (err error) {
		listener, err = (&net.ListenConfig{KeepAlive: -1}).Listen(l.t.Context(), "tcp", ":0")
		return err
	})
	l.t.Cleanup(func() { _ = listener.Close() })
	service.Addresses = []netip.Addr{netip.MustParseAddr(virtual4), netip.MustParseAddr(virtual6)}
	service.Ports = []uint16{listener.Addr().(*net.TCPAddr).AddrPort().Port()}
	for _, address := range service.Addresses {
		l.runInside(l.client, func() error {
			client, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", netip.AddrPortFrom(address, service.Ports[0]).String())
			if err != nil {
				return err
			}
			server, err := listener.Accept()
			if err == nil {
				clients, servers = append(clients, client), append(servers, server)
				l.t.Cleanup(func() { _, _ = client.Close(), server.Close() })
			}
			return err
		})
	}
	return service, clients, servers
}

// Tickles leave connections alone while their server exists, and end them once the address has moved.
func TestTickle(t *testing.T) {
	l := newLab(t)
	l.startAgent(l.a, "1m")
	l.eventually("a has the addresses", func() bool { return l.countAddresses(l.a) == 2 })
	l.connectClients(l.a) // of another service
	service, clients, servers := l.connectClients(l.a)
	var list []Connection
	l.runInside(l.a, func() (err error) { list, err = service.List(); return err })
	if len(list) != len(clients) {
		t.Fatalf("listed %v, want %d connections", list, len(clients))
	}
	send := func() error { return SendTickles(t.Context(), list, 0) }
	l.runInside(l.a, send)
	for i, client := range clients {
		_, err := servers[i].Write([]byte{1})
		if err := errors.Join(err, readByte(client, time.Minute)); err != nil {
			t.Fatalf("a tickle broke a live connection: %v", err)
		}
	}

	l.runIP("-n " + l.client + " link set port1 down")
	l.startAgent(l.b, "1m partner")
	l.eventually("the client knows b", func() bool {
		return l.neighborEntry(virtual4) == l.macOf(l.b) && l.neighborEntry(virtual6) == l.macOf(l.b)
	})
	for _, client := range clients {
		l.eventually("a reset from "+client.RemoteAddr().String(), func() bool {
			l.runInside(l.b, send)
			return errors.Is(readByte(client, 100*time.Millisecond), syscall.ECONNRESET)
		})
	}
}

// A reset ends the connections to one address and port, although their server has not closed them.
func TestReset(t *testing.T) {
	l := newLab(t)
	l.startAgent(l.a, "1m")
	l.eventually("a has the addresses", func() bool { return l.countAddresses(l.a) == 2 })
	other, _, _ := l.connectClients(l.a)
	service, clients, _ := l.connectClients(l.a)
	other.Ports = append(other.Ports, service.Ports...)
	for i, address := range service.Addresses {
		l.runInside(l.a, func() error { return service.Reset(address) })
		if err := readByte(clients[i], time.Minute); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client of %v got %v, want a reset", address, err)
		}
		var left []Connection
		if l.runInside(l.a, func() (err error) { left, err = other.List(); return err }); len(left) != 3-i {
			t.Errorf("%v are left, want %d connections", left, 3-i)
		}
	}
}

func readByte(c net.Conn, timeout time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	_, err := c.Read(make([]byte, 1))
	return err
}
