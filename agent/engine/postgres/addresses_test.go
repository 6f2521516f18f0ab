//go:build linux

package postgres

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
)

// TestDialFirst checks that a working address is found after one that refuses connections and one that hangs.
func TestDialFirst(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	deaf := hangingAddress(t, port)
	for _, addresses := range [][]string{
		{"127.0.0.1"}, {"127.0.0.3", "127.0.0.1"}, {deaf, "127.0.0.1"}, {deaf, "127.0.0.3", "127.0.0.1", deaf},
	} {
		conn, err := instance.DialFirst(timeoutContext(t, 2*time.Second), "tcp", addresses, port)
		if err != nil {
			t.Errorf("%v: %v", addresses, err)
			continue
		}
		if got := conn.RemoteAddr().(*net.TCPAddr).IP.String(); got != "127.0.0.1" {
			t.Errorf("%v: %s answered", addresses, got)
		}
		check(t, conn.Close())
	}
	if _, err := instance.DialFirst(timeoutContext(t, time.Second), "tcp", []string{"127.0.0.3", deaf}, port); err == nil {
		t.Error("connected although no address answers")
	}
}

// hangingAddress returns a local address where connections hang because the listen backlog is full.
func hangingAddress(t *testing.T, port string) string {
	t.Helper()
	const address = "127.0.0.2"
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(address, port))
	check(t, err)
	t.Cleanup(func() { _ = l.Close() })
	raw, err := l.(*net.TCPListener).SyscallConn()
	check(t, err)
	check(t, raw.Control(func(fd uintptr) { err = unix.Listen(int(fd), 0) }))
	check(t, err)
	for range 8 {
		dialer := net.Dialer{Timeout: 100 * time.Millisecond}
		conn, err := dialer.DialContext(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			return address
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	t.Fatal("the queue is never full")
	return ""
}

// TestAddressesKept checks that cached addresses survive a DNS failure, and that the preferred one stays first.
func TestAddressesKept(t *testing.T) {
	e := &instance.Instance{
		Cfg: Config{DataDir: filepath.Join(t.TempDir(), "data")}, Log: testLogger(t),
		User: owner.User{UID: os.Getuid(), GID: os.Getgid()},
	}
	const gone = "db..invalid" // An invalid name fails without a DNS query.
	if _, err := e.AddressesOf(t.Context(), gone); err == nil {
		t.Fatal("an unknown name has addresses")
	}
	e.RememberAddresses(gone, []string{"10.0.0.1", "10.0.0.2"})
	e.PreferAddress(gone, &net.TCPAddr{IP: net.ParseIP("10.0.0.2")})
	got, err := e.AddressesOf(t.Context(), gone)
	if want := []string{"10.0.0.2", "10.0.0.1"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	// An answer with the same addresses does not change their order.
	local, err := e.AddressesOf(t.Context(), "localhost")
	check(t, err)
	slices.Reverse(local)
	e.RememberAddresses("localhost", local)
	if again, err := e.AddressesOf(t.Context(), "localhost"); err != nil || !slices.Equal(again, local) {
		t.Errorf("%v, %v; before %v", again, err, local)
	}
}
