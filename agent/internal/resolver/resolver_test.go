package resolver

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// nameServer answers from a table that the test changes.
type nameServer struct {
	mu    sync.Mutex
	table map[string]string
	asked int
}

func (s *nameServer) set(host, ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.table[host] = ip
}

func (s *nameServer) lookup(_ context.Context, host string) ([]netip.Addr, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked++
	if s.table[host] == "" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr(s.table[host])}, nil
}

func TestNames(t *testing.T) {
	path := filepath.Join(t.TempDir(), "addresses.json")
	virtualtime.Test(t, func(t *testing.T) {
		server := &nameServer{table: map[string]string{"db2": "::ffff:10.0.0.2"}}
		changes := 0
		n := New(path, nil, func() { changes++ })
		n.lookup = server.lookup
		want := func(when string, want ...string) {
			t.Helper()
			var got []string
			for _, a := range n.Addresses("192.0.2.7", "db2", "") {
				got = append(got, a.String())
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: %v, want %v", when, got, want)
			}
		}
		go func() { _ = n.Run(t.Context()) }()
		want("before the first lookup", "192.0.2.7")
		synctest.Wait()
		want("asked", "10.0.0.2", "192.0.2.7")
		server.set("db2", "10.0.0.3")
		time.Sleep(refreshInterval + time.Second)
		want("moved", "10.0.0.3", "192.0.2.7")
		server.set("db2", "")
		time.Sleep(2 * refreshInterval)
		want("after the record was removed", "10.0.0.3", "192.0.2.7")
		if changes != 2 {
			t.Errorf("notified of %d changes, want 2", changes)
		}
		next := New(path, nil, func() {})
		if got := next.Addresses("db2"); len(got) != 1 || got[0].String() != "10.0.0.3" {
			t.Errorf("cached after a restart: %v", got)
		}
	})
}

// An unresolved name is retried soon, not after half a minute.
func TestNamesAskSoonForWhatIsMissing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "addresses.json")
	virtualtime.Test(t, func(t *testing.T) {
		server := &nameServer{table: map[string]string{}}
		n := New(path, nil, func() {})
		n.lookup = server.lookup
		go func() { _ = n.Run(t.Context()) }()
		n.Addresses("db2")
		time.Sleep(time.Second)
		server.set("db2", "10.0.0.2")
		time.Sleep(retryInterval)
		synctest.Wait()
		if got := n.Addresses("db2"); len(got) != 1 {
			t.Errorf("cached: %v", got)
		}
	})
}
