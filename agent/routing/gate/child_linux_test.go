package gate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestMain lets the test binary run as a gate process.
func TestMain(m *testing.M) {
	if database := os.Getenv("GATE_TEST_DATABASE"); database != "" {
		if err := runChildGate(database, os.Getenv("GATE_TEST_CLOCK")); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// childLeaseExpiry is when the child gate's lease expires.
const childLeaseExpiry = 1000

// runChildGate runs a gate with a single lease and prints its address. The test advances its clock through a
// shared file.
func runChildGate(database, clockFile string) error {
	now, err := sharedClock(clockFile)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	g := New(Options{Instance: "alone", Wait: waitTimeout, Database: database, Clock: func() lease.Instant {
		return lease.Instant(now.Load())
	}})
	g.Route(Route{Local: true, Until: childLeaseExpiry})
	fmt.Println(l.Addr())
	return g.Serve(context.Background(), l)
}

// sharedClock maps an eight-byte file as memory shared between processes.
func sharedClock(file string) (*atomic.Int64, error) {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := unix.Mmap(int(f.Fd()), 0, 8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("share the clock %s: %w", file, err)
	}
	return (*atomic.Int64)(unsafe.Pointer(&b[0])), nil
}

type child struct {
	*exec.Cmd
	address string
	now     *atomic.Int64
}

func startChild(t *testing.T, database string) *child {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "clock")
	if err := os.WriteFile(file, make([]byte, 8), 0o600); err != nil {
		t.Fatal(err)
	}
	now, err := sharedClock(file)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), "GATE_TEST_DATABASE="+database, "GATE_TEST_CLOCK="+file)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return &child{cmd, strings.TrimSpace(line), now}
}

// freeze pauses the process and lets its lease expire. thaw resumes it.
func (c *child) freeze(t *testing.T) (thaw func()) {
	t.Helper()
	testenv.Freeze(t, c.Process.Pid)
	c.now.Store(childLeaseExpiry)
	return func() {
		if err := c.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
}

// A process that is paused in mid-stream, and resumes after lease expiry, forwards at most one system call's
// worth of data.
func TestFrozenStream(t *testing.T) {
	need.Time(t)
	var most int64
	for range 5 {
		db := newDatabase(t, "127.0.0.1")
		db.setHandler(func(c net.Conn) { _, _ = io.Copy(c, zeros{}) })
		gate := startChild(t, db.address)
		c := dial(t, gate.address)
		if _, err := io.CopyN(io.Discard, c, 50<<20); err != nil {
			t.Fatal(err)
		}
		thaw := gate.freeze(t)
		readSent(t, c)
		thaw()
		late, err := io.Copy(io.Discard, c)
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the connection ended with %v, want a reset", err)
		}
		if late > spliceSize {
			t.Errorf("%d bytes arrived after lease expiry; one call forwards %d", late, spliceSize)
		}
		most = max(most, late)
	}
	t.Logf("at most %d bytes late", most)
}

// readSent drains the data that the paused process left in the kernel's buffers.
func readSent(t *testing.T, c *net.TCPConn) {
	t.Helper()
	buf := make([]byte, 1<<20)
	// Bytes that move between the buffers during the check may be missed. The next check finds them.
	for empty := 0; empty < 2; {
		if !isBuffered(t, c) {
			empty++
			continue
		}
		empty = 0
		_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := c.Read(buf); err != nil {
			t.Fatal(err)
		}
	}
	_ = c.SetReadDeadline(time.Time{})
}

// isBuffered reports whether the kernel holds unread data for a local connection's end.
func isBuffered(t *testing.T, c *net.TCPConn) bool {
	t.Helper()
	list, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	ours, theirs := port(c.LocalAddr()), port(c.RemoteAddr())
	for line := range strings.Lines(string(list)) {
		f := strings.Fields(line) // number, local, remote, state, sent:received, ...
		sent, received, _ := strings.Cut(f[4], ":")
		if strings.HasSuffix(f[1], theirs) && strings.HasSuffix(f[2], ours) && sent != "00000000" ||
			strings.HasSuffix(f[1], ours) && strings.HasSuffix(f[2], theirs) && received != "00000000" {
			return true
		}
	}
	return false
}

// Messages sent to a paused gate are not delivered if it resumes after lease expiry.
func TestFrozenMessages(t *testing.T) {
	db := newDatabase(t, "127.0.0.1")
	arrivals := db.acceptedConns()
	gate := startChild(t, db.address)
	var clients, servers []*net.TCPConn
	for range 20 {
		c := dial(t, gate.address)
		s := nextConn(t, arrivals)
		clients, servers = append(clients, c), append(servers, s)
		for _, ends := range [][2]*net.TCPConn{{c, s}, {s, c}} {
			if _, err := io.WriteString(ends[0], "in time"); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(ends[1], make([]byte, 7)); err != nil {
				t.Fatal(err)
			}
		}
	}
	thaw := gate.freeze(t)
	for i := range clients {
		for _, c := range []*net.TCPConn{clients[i], servers[i]} {
			if _, err := io.WriteString(c, "late"); err != nil {
				t.Fatal(err)
			}
		}
	}
	thaw()
	for i := range clients {
		for _, c := range []*net.TCPConn{clients[i], servers[i]} {
			_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
			if b, err := io.ReadAll(c); len(b) > 0 || !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%q was forwarded, then %v; want a reset", b, err)
			}
		}
	}
}

// Idle connections use almost no resources.
func TestIdle(t *testing.T) {
	need.Time(t)
	const connections = 5000
	db := newDatabase(t, "127.0.0.1")
	arrivals := db.acceptedConns()
	gate := startChild(t, db.address)
	const atOnce = 100
	talk := func(from, to []*net.TCPConn) {
		for _, c := range from {
			if _, err := io.WriteString(c, "hello"); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range to {
			if _, err := io.ReadFull(c, make([]byte, 5)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range connections / atOnce {
		var clients, servers []*net.TCPConn
		for range atOnce {
			clients = append(clients, dial(t, gate.address))
		}
		for range atOnce {
			servers = append(servers, nextConn(t, arrivals))
		}
		talk(clients, servers)
		talk(servers, clients)
	}
	memory := residentSize(t, gate.Process.Pid)
	t.Logf("%d idle connections: %.1f MB", connections, float64(memory)/1e6)
	if memory > 100e6 && !raceDetector {
		t.Errorf("the process uses %d bytes", memory)
	}
	b, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", gate.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	if len(b) < 2*connections || len(b) > 2*connections+50 {
		t.Errorf("the process has %d descriptors, want two for each connection and a few", len(b))
	}
}

func residentSize(t *testing.T, pid int) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return n << 10
		}
	}
	t.Fatal("no VmRSS")
	return 0
}
