package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// tlsServer is a server on a real socket with TLS.
type tlsServer struct {
	identitytest.CA
	t       *testing.T
	address string

	mu     sync.Mutex
	turned map[string]int
}

func newTLSServer(t *testing.T) *tlsServer {
	t.Helper()
	h := &tlsServer{CA: identitytest.New(t, "house"), t: t, turned: map[string]int{}}
	term := &quickTerm{ledger: ledger.New(), done: make(chan struct{})}
	o := term.serverOptions()
	o.Identity = h.Keeper(identity.Node, "n1")
	o.TurnedAway = func(why string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.turned[why]++
	}
	s := New(o)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h.address = l.Addr().String()
	served := make(chan error, 1)
	go func() { served <- s.Serve(context.Background(), l) }()
	t.Cleanup(func() {
		begun := time.Now()
		s.Stop() // even with clients that are idle since their handshake
		if took := time.Since(begun); took > prefaceTimeout+2*limits.LeaderWaitTimeout {
			t.Errorf("stopped after %v", took)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return h
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (h *tlsServer) dial(who credentials.TransportCredentials) *grpc.ClientConn {
	h.t.Helper()
	c := must(grpc.NewClient("passthrough:///"+h.address, grpc.WithTransportCredentials(who)))
	h.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (h *tlsServer) viewerIdentity(name string) *identity.Keeper {
	who := identity.Identity{Kind: identity.User, Role: identity.Viewer, Name: name}
	return identitytest.Open(h.t, h.Files(who, time.Hour), identity.User)
}

func (h *tlsServer) rejectionCount(why string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.turned[why]
}

// waitRejections waits for a number of rejections, which the node counts after the client sees them.
func (h *tlsServer) waitRejections(why string, least int) {
	h.t.Helper()
	for end := time.Now().Add(2 * handshakeTimeout); h.rejectionCount(why) < least; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			h.t.Errorf("%d rejected as %q, want %d", h.rejectionCount(why), why, least)
			return
		}
	}
}

// checkServing checks that a well-behaved client is served promptly, on an existing and on a new connection.
func (h *tlsServer) checkServing(what string, c *grpc.ClientConn) {
	h.t.Helper()
	for _, conn := range []*grpc.ClientConn{c, h.dial(h.viewerIdentity("ann").Dialer(identity.Only(identity.Node)))} {
		ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Second)
		began := time.Now()
		_, err := witnessv1.NewWitnessServiceClient(conn).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: true})
		if err != nil {
			h.t.Errorf("%s: %v after %v", what, err, time.Since(began))
		}
		cancel()
	}
}

// TestAbuse: a misbehaving peer is refused and counted, without affecting others.
func TestAbuse(t *testing.T) {
	need.Time(t)
	h := newTLSServer(t)
	good := h.dial(h.viewerIdentity("ann").Dialer(identity.Only(identity.Node)))
	h.checkServing("before", good)

	t.Run("half-open connections and a slow handshake", func(t *testing.T) {
		var all []net.Conn
		for i := range maxHandshakesPerAddress + 40 {
			c, err := net.Dial("tcp", h.address)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if all = append(all, c); i%2 == 0 {
				_, _ = c.Write([]byte{0x16, 3, 1}) // the beginning of a hello, and no more
			}
		}
		_ = all[0].SetReadDeadline(time.Now().Add(2 * handshakeTimeout))
		if _, err := all[0].Read(make([]byte, 64)); err == nil || strings.Contains(err.Error(), "timeout") {
			t.Errorf("a stalled handshake: %v", err)
		}
		h.waitRejections(connlimit.Handshakes, 1)
		h.waitRejections(connlimit.FailedHandshake, 1)
		h.checkServing("after half-open connections", good)
	})
	t.Run("a certificate on many connections", func(t *testing.T) {
		who := h.Keeper(identity.Host, "db1")
		var refused int
		for range limitsFor(identity.Host).conns + 10 {
			raw, err := net.Dial("tcp", h.address)
			if err != nil {
				t.Fatal(err)
			}
			c, err := who.Client(raw, 5*time.Second, identity.Only(identity.Node), identity.HTTP2)
			if err != nil {
				refused++
				continue
			}
			defer c.Close()
			// In TLS 1.3 the client finishes the handshake before the server has verified it.
			_ = c.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
			if n, err := c.Read(make([]byte, 9)); n == 0 && err != nil && !strings.Contains(err.Error(), "timeout") {
				refused++
			}
		}
		if h.waitRejections(connlimit.Connections, 10); refused > 0 || h.rejectionCount(connlimit.Connections) != 10 {
			t.Errorf("%d refused; %d evicted, want 10", refused, h.rejectionCount(connlimit.Connections))
		}
		h.checkServing("after many connections", good)
	})
	t.Run("not TLS at all", func(t *testing.T) {
		c, err := net.Dial("tcp", h.address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = c.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
		_ = c.SetReadDeadline(time.Now().Add(2 * time.Second))
		buffer := make([]byte, 64)
		for err == nil {
			_, err = c.Read(buffer)
		}
		if strings.Contains(err.Error(), "timeout") {
			t.Error("it stays open")
		}
	})
	t.Run("large messages, headers, many streams", func(t *testing.T) {
		node := h.Keeper(identity.Host, "db2")
		c := h.dial(node.Dialer(identity.Only(identity.Node)))
		s, err := witnessv1.NewAgentServiceClient(c).Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_ = s.Send(&witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Hello{
			Hello: &witnessv1.Hello{Host: "db2", Version: strings.Repeat("x", limits.MessageBytes)}}})
		if _, err = s.Recv(); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a message of more than %d bytes: %v", limits.MessageBytes, err)
		}
		h.waitRejections(connlimit.Message, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		opened, calls := 0, int(limitsFor(identity.Host).calls)
		for range calls + 20 {
			if _, err := witnessv1.NewAgentServiceClient(c).Session(ctx); err == nil {
				opened++
			}
		}
		// The client counts one less for a moment: the call that was refused above.
		if opened < calls || opened > calls+1 {
			t.Errorf("%d streams at once, want %d", opened, calls)
		}
		h.checkServing("after many streams", good)
	})
	t.Run("half a message on every call", func(t *testing.T) {
		before := heapBytes()
		for range 8 {
			c, err := tls.Dial("tcp", h.address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{identity.HTTP2}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			halfMessages(t, c, 60, 4<<20)
		}
		if grown := heapBytes() - before; grown > 16<<20 {
			t.Errorf("%d MiB are held for messages that never end", grown>>20)
		}
		h.waitRejections(connlimit.Calls, 1) // more than the connection may have
		h.checkServing("after half messages", good)
	})
	t.Run("a replayed connection", func(t *testing.T) {
		raw, err := net.Dial("tcp", h.address)
		if err != nil {
			t.Fatal(err)
		}
		tape := &recorded{Conn: raw}
		who := h.Keeper(identity.Host, "db3")
		c, err := who.Client(tape, 5*time.Second, identity.Only(identity.Node), identity.HTTP2)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, http2.ClientPreface)
		_ = http2.NewFramer(c, c).WriteSettings()
		if _, err := c.Read(make([]byte, 9)); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
		before := h.rejectionCount(connlimit.FailedHandshake)
		again, err := net.Dial("tcp", h.address)
		if err != nil {
			t.Fatal(err)
		}
		defer again.Close()
		_, _ = again.Write(tape.sent)
		_ = again.SetReadDeadline(time.Now().Add(2 * time.Second))
		if _, err := io.Copy(io.Discard, again); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Error("it stays open")
		}
		h.waitRejections(connlimit.FailedHandshake, before+1)
	})
	t.Run("ping flood", func(t *testing.T) {
		raw, err := net.Dial("tcp", h.address)
		if err != nil {
			t.Fatal(err)
		}
		c, err := h.viewerIdentity("ann").Client(raw, 5*time.Second, identity.Only(identity.Node), identity.HTTP2)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = io.WriteString(c, http2.ClientPreface)
		f := http2.NewFramer(c, c)
		_ = f.WriteSettings()
		go func() {
			for range 100 {
				_ = f.WritePing(false, [8]byte{})
			}
		}()
		_ = c.SetReadDeadline(time.Now().Add(2 * time.Second))
		for {
			frame, err := f.ReadFrame()
			if err != nil {
				t.Fatalf("no GOAWAY before %v", err)
			}
			if away, ok := frame.(*http2.GoAwayFrame); ok {
				if string(away.DebugData()) != "too_many_pings" {
					t.Errorf("GOAWAY with %q", away.DebugData())
				}
				break
			}
		}
		h.waitRejections(connlimit.Pings, 1)
		h.checkServing("after pings", good)
	})
	t.Run("a user with too many calls", func(t *testing.T) {
		who := h.viewerIdentity("dashboard")
		var last error
		for range maxCallsPerUser/int(limitsFor(identity.User).calls) + 1 {
			c := h.dial(who.Dialer(identity.Only(identity.Node)))
			for range limitsFor(identity.User).calls {
				if last != nil {
					break
				}
				watch, err := healthv1.NewHealthClient(c).Watch(t.Context(), &healthv1.HealthCheckRequest{})
				if err == nil {
					_, err = watch.Recv()
				}
				last = err
			}
		}
		if apierr.ReasonOf(last) != apierr.ReasonTooManyCalls || h.rejectionCount(connlimit.Calls) == 0 {
			t.Errorf("after %d calls: %v", maxCallsPerUser, last)
		}
		h.checkServing("after many calls", good)
	})
	t.Run("nobody", func(t *testing.T) {
		c := h.dial(credentials.NewTLS(insecureTLS()))
		if _, err := healthv1.NewHealthClient(c).Check(t.Context(), &healthv1.HealthCheckRequest{
			Service: "witness.v1.WitnessService"}); err != nil {
			t.Errorf("a health check without a certificate: %v", err)
		}
		_, err := witnessv1.NewWitnessServiceClient(c).GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if status.Code(err) != codes.Unauthenticated || apierr.ReasonOf(err) != apierr.ReasonUnauthenticated {
			t.Errorf("a read without a certificate: %v", err)
		}
	})
}

// recorded keeps what was sent.
type recorded struct {
	net.Conn
	sent []byte
}

func (r *recorded) Write(b []byte) (int, error) {
	r.sent = append(r.sent, b...)
	return r.Conn.Write(b)
}

// heapBytes returns the number of heap bytes in use.
func heapBytes() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// halfMessages opens unauthenticated calls and sends as much of each message as the server accepts, without
// completing it.
func halfMessages(t *testing.T, c net.Conn, calls, size int) {
	t.Helper()
	if _, err := io.WriteString(c, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	f := http2.NewFramer(c, c)
	_ = f.WriteSettings()
	go func() { _, _ = io.Copy(io.Discard, c) }()
	var head bytes.Buffer
	for name, value := range map[string]string{":method": "POST", ":scheme": "https", ":authority": "x",
		":path": witnessv1.EnrollService_Enroll_FullMethodName, "content-type": "application/grpc"} {
		_ = hpack.NewEncoder(&head).WriteField(hpack.HeaderField{Name: name, Value: value})
	}
	// gRPC gives each call a window of 64 KiB, and more once it knows how long the message is.
	piece := make([]byte, 15<<10)
	_ = c.SetWriteDeadline(time.Now().Add(5 * time.Second))
	for i := range calls {
		id := uint32(2*i + 1)
		_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: head.Bytes(), EndHeaders: true})
		_ = f.WriteData(id, false, binary.BigEndian.AppendUint32([]byte{0}, uint32(size)))
	}
	time.Sleep(100 * time.Millisecond) // for the larger windows to be granted
	for range 4 {
		for i := range calls {
			_ = f.WriteData(uint32(2*i+1), false, piece)
		}
	}
}

// insecureTLS configures a client that presents no certificate and does not verify the server's.
func insecureTLS() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }
