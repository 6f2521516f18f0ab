package connlimit_test

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/need"
)

// testListener is a loopback listener with low limits.
type testListener struct {
	*testing.T
	ca identitytest.CA
	l  *connlimit.Listener

	mu       sync.Mutex
	rejected []string
}

func newTestListener(t *testing.T) *testListener {
	return newListenerWithLimits(t, 2, 10*time.Second)
}

// newListenerWithLimits sets the number of concurrent handshakes and their timeout. A peer can be evicted after
// idling for a twentieth of the timeout.
func newListenerWithLimits(t *testing.T, shakes int, shake time.Duration) *testListener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &testListener{T: t, ca: identitytest.New(t, "house")}
	p.l = connlimit.Listen(l, connlimit.Options{
		Identity: p.ca.Keeper(identity.Node, "n1"),
		Turned: func(why string) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.rejected = append(p.rejected, why)
		},
		Limits: connlimit.Limits{
			Shake: shake, Chance: shake / 20, ShakesOfOne: shakes, Shakes: 5 * shakes, Strangers: 10,
			OpenOf: func(who identity.Identity) int {
				if who.IsZero() {
					return 1
				}
				return shakes
			},
		},
	})
	t.Cleanup(func() { _ = p.l.Close() })
	return p
}

// takeRejections returns and clears the recorded rejections.
func (p *testListener) takeRejections(what string, want ...string) {
	p.Helper()
	var turned []string
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		p.mu.Lock()
		turned = slices.Clone(p.rejected)
		p.mu.Unlock()
		if len(turned) >= len(want) {
			break
		}
	}
	if !slices.Equal(turned, want) {
		p.Errorf("%s: rejected for %q, want %q", what, turned, want)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejected = nil
}

func (p *testListener) dialRaw() net.Conn {
	p.Helper()
	c, err := net.Dial("tcp", p.l.Addr().String())
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { _ = c.Close() })
	return c
}

// connectAs connects with a valid certificate.
func (p *testListener) connectAs(who *identity.Keeper) (net.Conn, *connlimit.Conn) {
	p.Helper()
	raw, ends := p.dialRaw(), make(chan net.Conn, 1)
	go func() {
		c, _ := who.Client(raw, 5*time.Second, identity.Only(identity.Node))
		ends <- c
	}()
	c, err := p.l.Accept()
	if err != nil {
		p.Fatal(err)
	}
	return <-ends, c.(*connlimit.Conn)
}

func isClosed(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	_, err := c.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

func TestHandshakes(t *testing.T) {
	p := newTestListener(t)
	go func() { _, _ = p.l.Accept() }() // the first call starts the accept loop
	silent := []net.Conn{p.dialRaw(), p.dialRaw(), p.dialRaw()}
	p.takeRejections("a third at once", connlimit.Handshakes)
	time.Sleep(500 * time.Millisecond)
	last := p.dialRaw()
	p.takeRejections("one more after the others became evictable", connlimit.Handshakes)
	gone := 0
	for _, c := range silent {
		if isClosed(c) {
			gone++
		}
	}
	if gone != 2 || isClosed(last) {
		t.Errorf("%d of three closed, want two; the last one closed: %t", gone, isClosed(last))
	}
	begun := time.Now()
	if err := p.l.Close(); err != nil || time.Since(begun) > time.Second {
		t.Errorf("closed after %v: %v", time.Since(begun), err)
	}
}

func TestConnectionLimits(t *testing.T) {
	p := newTestListener(t)
	db1 := p.ca.Keeper(identity.Host, "db1")
	oldest, guest := p.connectAs(db1)
	if guest.Info.Peer.Name != "db1" {
		t.Errorf("peer is %v", guest.Info.Peer)
	}
	_, second := p.connectAs(db1)
	p.connectAs(p.ca.Keeper(identity.Host, "db2"))
	p.takeRejections("two of one identity, one of another")
	_ = second.Close()
	p.connectAs(db1)
	p.takeRejections("reconnect after a disconnect")
	p.connectAs(db1)
	p.takeRejections("a third", connlimit.Connections)
	if !isClosed(oldest) {
		t.Error("the oldest connection was not evicted")
	}
	_, _ = p.dialRaw().Write([]byte("GET / HTTP/1.1\r\n\r\n"))
	p.takeRejections("no TLS", connlimit.FailedHandshake)
}

// TestReconnectStorm: in a reconnect storm on a slow machine, far more peers connect than can handshake at once. All
// must succeed on their first connection, because retries would delay the rest.
func TestReconnectStorm(t *testing.T) {
	need.Time(t)
	p := newListenerWithLimits(t, 256, time.Minute)
	go p.serve()
	db1 := p.ca.Keeper(identity.Host, "db1")
	var coming sync.WaitGroup
	for range 400 {
		coming.Go(func() {
			if err := p.tryConnect(db1, 30*time.Second); err != nil {
				t.Error(err)
			}
		})
	}
	coming.Wait()
	p.takeRejections("many peers")
}

// Idle peers delay others only briefly, even if they fill all handshake slots.
func TestIdlePeers(t *testing.T) {
	p := newListenerWithLimits(t, 256, 10*time.Second)
	go p.serve()
	for range connlimit.ServedAtOnce() {
		p.dialRaw()
	}
	if err := p.tryConnect(p.ca.Keeper(identity.Host, "db1"), 3*time.Second); err != nil {
		t.Error(err)
	}
}

// serve accepts and acknowledges every connection.
func (p *testListener) serve() {
	for {
		c, err := p.l.Accept()
		if err != nil {
			return
		}
		_, _ = c.Write([]byte{1})
		_ = c.Close()
	}
}

// tryConnect connects once and disconnects.
func (p *testListener) tryConnect(who *identity.Keeper, timeout time.Duration) error {
	raw, err := net.Dial("tcp", p.l.Addr().String())
	if err != nil {
		return err
	}
	c, err := who.Client(raw, timeout, identity.Only(identity.Node))
	if err != nil {
		return err
	}
	_, err = c.Read(make([]byte, 1))
	return errors.Join(err, c.Close())
}

// A peer may queue for a CPU slot for longer than the handshake timeout and still be admitted. A peer that
// disconnects while queued is skipped.
func TestCPUSlots(t *testing.T) {
	const shake = 300 * time.Millisecond
	p := newListenerWithLimits(t, 2, shake)
	free := p.l.Occupy()
	admitted := make(chan string, 2)
	go func() {
		for c, err := p.l.Accept(); err == nil; c, err = p.l.Accept() {
			admitted <- c.(*connlimit.Conn).Info.Peer.Name
		}
	}()
	hello := make(chan struct{}, 2)
	for _, name := range []string{"db1", "db2"} {
		raw := &signalingConn{Conn: p.dialRaw(), signal: hello}
		timeout := 10 * time.Second
		if name == "db1" {
			timeout = shake
		}
		who := p.ca.Keeper(identity.Host, name)
		done := make(chan error, 1)
		go func() {
			_, err := who.Client(raw, timeout, identity.Only(identity.Node))
			done <- err
		}()
		<-hello
		if name == "db1" {
			if err := <-done; err == nil {
				t.Error("a handshake ran without a CPU slot")
			}
			continue
		}
		time.Sleep(2 * shake)
		free()
		if err := <-done; err != nil {
			t.Errorf("queued peer: %v", err)
		}
	}
	if name := <-admitted; name != "db2" {
		t.Errorf("%s was admitted", name)
	}
	p.takeRejections("one peer disconnected", connlimit.FailedHandshake)
}

// signalingConn signals when data is sent.
type signalingConn struct {
	net.Conn
	signal chan<- struct{}
}

func (h *signalingConn) Write(b []byte) (int, error) {
	n, err := h.Conn.Write(b)
	select {
	case h.signal <- struct{}{}:
	default:
	}
	return n, err
}
