package fence

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/need"
)

// testHost is a network namespace with its own addresses.
type testHost struct {
	t    testing.TB
	name string
	file *os.File
	ip4  netip.Addr
	ip6  netip.Addr
}

// testNetwork connects the fenced host, its partner and a client.
type testNetwork struct {
	t                     testing.TB
	host, partner, client *testHost
}

var networkCount atomic.Int32

const (
	servicePort = 5432
	partnerPort = 5433
	table       = "witnessd_test"
)

// newTestNetwork creates isolated namespaces, so the test can run in parallel.
func newTestNetwork(t testing.TB) *testNetwork {
	t.Helper()
	need.Root(t, "network namespaces and nftables")
	need.Program(t, "ip")
	need.Program(t, "nft")
	if t, ok := t.(*testing.T); ok {
		t.Parallel()
	}
	prefix := fmt.Sprintf("wfk%d-%d", os.Getpid(), networkCount.Add(1))
	w := &testNetwork{t: t}
	w.client = newTestHost(t, prefix+"c", 3)
	runCommand(t, "ip", "-n", w.client.name, "link", "add", "br0", "type", "bridge")
	w.client.setUp("br0")
	w.host, w.partner = newTestHost(t, prefix+"h", 1), newTestHost(t, prefix+"p", 2)
	for i, s := range []*testHost{w.host, w.partner} {
		end := fmt.Sprintf("v%d", i)
		runCommand(t, "ip", "link", "add", end, "netns", w.client.name, "type", "veth", "peer", "name", "eth0", "netns", s.name)
		runCommand(t, "ip", "-n", w.client.name, "link", "set", end, "master", "br0", "up")
		s.setUp("eth0")
	}
	for _, from := range []*testHost{w.client, w.partner} {
		for _, to := range []netip.Addr{w.host.ip4, w.host.ip6} {
			// A new link loses packets for up to a second.
			eventually(t, "the network is up", func() bool {
				c, err := from.dialWithin(50*time.Millisecond, netip.AddrPortFrom(to, 1))
				if err == nil {
					_ = c.Close()
				}
				return errors.Is(err, syscall.ECONNREFUSED)
			})
		}
	}
	return w
}

func newTestHost(t testing.TB, name string, number int) *testHost {
	t.Helper()
	runCommand(t, "ip", "netns", "add", name)
	t.Cleanup(func() { runCommand(t, "ip", "netns", "del", name) })
	f, err := os.Open(filepath.Join("/run/netns", name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	runCommand(t, "ip", "-n", name, "link", "set", "lo", "up")
	return &testHost{
		t: t, name: name, file: f, ip4: netip.MustParseAddr(fmt.Sprintf("10.77.0.%d", number)),
		ip6: netip.MustParseAddr(fmt.Sprintf("fd77::%d", number)),
	}
}

func (s *testHost) setUp(device string) {
	runCommand(s.t, "ip", "-n", s.name, "addr", "add", s.ip4.String()+"/24", "dev", device)
	runCommand(s.t, "ip", "-n", s.name, "addr", "add", s.ip6.String()+"/64", "dev", device, "nodad")
	runCommand(s.t, "ip", "-n", s.name, "link", "set", device, "up")
}

func runCommand(t testing.TB, command ...string) string {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

// runInside runs work on a thread in the namespace. Sockets that it creates stay there.
func (s *testHost) runInside(work func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		if err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- work()
	}()
	return <-done
}

func (s *testHost) dial(address netip.AddrPort) (*net.TCPConn, error) {
	return s.dialWithin(waitTimeout, address)
}

func (s *testHost) dialWithin(d time.Duration, address netip.AddrPort) (*net.TCPConn, error) {
	var c net.Conn
	err := s.runInside(func() (err error) {
		// A keepalive would trigger the reset that a client must get without sending anything.
		c, err = (&net.Dialer{Timeout: d, KeepAlive: -1}).Dial("tcp", address.String())
		return err
	})
	if err != nil {
		return nil, err
	}
	return c.(*net.TCPConn), nil
}

// server is a fake database that echoes data and tracks its connections.
type server struct {
	net.Listener
	mu    sync.Mutex
	conns []net.Conn
}

func (s *testHost) startServer(port uint16) *server {
	s.t.Helper()
	srv := &server{}
	err := s.runInside(func() (err error) {
		srv.Listener, err = net.Listen("tcp", fmt.Sprintf(":%d", port))
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(srv.stop)
	go srv.run()
	return srv
}

func (s *server) run() {
	for {
		c, err := s.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		s.conns = append(s.conns, c)
		s.mu.Unlock()
		go func() { _, _ = io.Copy(c, c) }()
	}
}

// acceptedConn returns the server's end of the connection from the client's address.
func (s *server) acceptedConn(t testing.TB, client net.Conn) net.Conn {
	t.Helper()
	var found net.Conn
	eventually(t, "the server has the client's connection", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.conns {
			if c.RemoteAddr().String() == client.LocalAddr().String() {
				found = c
			}
		}
		return found != nil
	})
	return found
}

func (s *server) stop() {
	_ = s.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		_ = c.Close()
	}
}

// now is the lease clock of these tests.
func now() lease.Instant { return clock.Boot[lease.Instant]() }

func (w *testNetwork) newService(name string) Service {
	return Service{
		Name: name, Port: servicePort, Partners: []netip.Addr{w.partner.ip4, w.partner.ip6}, PartnerPort: partnerPort,
	}
}

func (w *testNetwork) kernelOptions() KernelOptions {
	return KernelOptions{
		Table: table, Clock: now, Logger: slog.New(slog.NewTextHandler(w.t.Output(), nil)), seams: seams{
			netns:     int(w.host.file.Fd()),
			addresses: func() ([]netip.Addr, error) { return []netip.Addr{w.host.ip4, w.host.ip6}, nil },
		},
	}
}

// openKernel opens the fence, however busy this machine is. TestKernelOpensOnAStalledHost covers the limit of one start.
func (w *testNetwork) openKernel(o KernelOptions) *Kernel {
	w.t.Helper()
	var k *Kernel
	var err error
	eventually(w.t, "the kernel answers", func() bool {
		k, err = OpenKernel(w.t.Context(), o)
		return !errors.Is(err, errNoAnswer)
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = k.close() })
	return k
}

// close is an idempotent Close.
func (k *Kernel) close() error {
	select {
	case <-k.done:
		return nil
	default:
		return k.Close()
	}
}

// addrPort returns the service's address on a host.
func (s *testHost) addrPort(port uint16) netip.AddrPort { return netip.AddrPortFrom(s.ip4, port) }

// waitTimeout bounds the wait for expected events, even on a busy machine. It is also the length of leases that
// should not expire during a test.
const waitTimeout = time.Minute

// eventually waits until a condition holds, or fails the test.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", waitTimeout, what)
		}
	}
}

// canReach reports whether a client on the host can exchange data with the address.
func (s *testHost) canReach(address netip.AddrPort) bool {
	c, err := s.dial(address)
	if err != nil {
		if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET) {
			s.t.Errorf("%s to %v: %v, want success or a refusal", s.name, address, err)
		}
		return false
	}
	defer c.Close()
	return roundTrip(c) == nil
}

// roundTrip sends something and waits for the echo.
func roundTrip(c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(waitTimeout))
	return ping(c)
}
