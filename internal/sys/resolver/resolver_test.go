package resolver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// nameServer answers from a table that the test changes.
type nameServer struct {
	records sync.Map
	asked   atomic.Int64
}

type record struct {
	delay     time.Duration
	addresses []string
}

func (s *nameServer) set(host string, delay time.Duration, addresses ...string) {
	s.records.Store(host, record{delay, addresses})
}

func (s *nameServer) lookup(ctx context.Context, host string) (found []netip.Addr, err error) {
	s.asked.Add(1)
	stored, _ := s.records.Load(host)
	r, _ := stored.(record)
	if err := clock.Sleep(ctx, r.delay); err != nil {
		return nil, err
	}
	for _, address := range r.addresses {
		found = append(found, netip.MustParseAddr(address))
	}
	return found, nil
}

// inBubble runs a test with a resolver whose file is in a new directory.
func inBubble(t *testing.T, test func(t *testing.T, s *nameServer, r *Resolver)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), FileName)
	synctest.Test(t, func(t *testing.T) {
		s := &nameServer{}
		r := New(Options{File: file, Lookup: s.lookup})
		defer r.Close()
		test(t, s, r)
	})
}

// fakeConn records where it leads.
type fakeConn struct {
	net.Conn
	address string
}

func (fakeConn) Close() error { return nil }

// dialFake is a network on which 10.0.0.0/24 accepts, 10.0.1.0/24 refuses, and all else drops packets.
func dialFake(ctx context.Context, _, address string) (net.Conn, error) {
	switch {
	case strings.HasPrefix(address, "10.0.0."):
		return fakeConn{address: address}, nil
	case strings.HasPrefix(address, "10.0.1."):
		return nil, syscall.ECONNREFUSED
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// wantDial dials db:1 with a timeout of one second. An empty want expects an error.
func wantDial(t *testing.T, r *Resolver, want string, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	began := time.Now()
	conn, err := r.Dial(ctx, dialFake, "tcp", "db:1")
	got, _ := conn.(fakeConn)
	if got.address != want || (err == nil) == (want == "") || time.Since(began) > within {
		t.Errorf("got %q, %v after %v; want %q within %v", got.address, err, time.Since(began), want, within)
	}
}

func TestLookupOutlivesItsDial(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 10*time.Second, "10.0.0.2") // two dead name servers
		s.set("hung", time.Hour)
		r.Prefetch("hung:1")
		wantDial(t, r, "", time.Second)
		time.Sleep(10 * time.Second)
		wantDial(t, r, "10.0.0.2:1", 0)
	})
}

func TestLastKnownAddressIsUsedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 0, "::ffff:10.0.0.2")
		wantDial(t, r, "10.0.0.2:1", 0)
		for _, delay := range []time.Duration{0, time.Hour} { // no such host; no answer
			s.set("db", delay)
			time.Sleep(10 * time.Minute)
			wantDial(t, r, "10.0.0.2:1", 0)
		}
		r.Close()
		next := New(r.o)
		defer next.Close()
		wantDial(t, next, "10.0.0.2:1", 0)
	})
}

func TestDeadAddressesDoNotUseUpTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 0, "10.9.0.1", "10.0.1.1", "10.9.0.2", "10.9.0.3", "10.9.0.4", "10.9.0.5", "10.0.0.2")
		wantDial(t, r, "10.0.0.2:1", 800*time.Millisecond)
		time.Sleep(time.Minute)
		wantDial(t, r, "10.0.0.2:1", 0)
	})
}

func TestMovedHostIsFoundPromptly(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 0, "10.0.1.1")
		wantDial(t, r, "", 0)
		time.Sleep(2 * time.Second)
		s.set("db", 5*time.Second, "10.9.0.1")
		if _, err := r.Dial(t.Context(), dialFake, "tcp", "db:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v, want the refusal without a wait for the name server", err)
		}
		time.Sleep(7 * time.Second)
		s.set("db", 300*time.Millisecond, "10.0.0.3")
		wantDial(t, r, "10.0.0.3:1", 300*time.Millisecond)
	})
}

func TestLookupsAreLimited(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 0, "10.0.0.2")
		for range 1000 {
			wantDial(t, r, "10.0.0.2:1", 0)
			time.Sleep(10 * time.Millisecond)
		}
		if n := s.asked.Load(); n > 11 {
			t.Errorf("%d lookups in 10 s", n)
		}
		time.Sleep(unusedTimeout + time.Minute)
		before := s.asked.Load()
		if time.Sleep(time.Hour); s.asked.Load() != before {
			t.Error("an unused name is still resolved")
		}
	})
}

func TestChangesAreAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, changes := &nameServer{}, atomic.Int64{}
		r := New(Options{Lookup: s.lookup, OnChange: func() { changes.Add(1) }})
		defer r.Close()
		want := func(after time.Duration, addresses string, count int64) {
			t.Helper()
			synctest.Sleep(after)
			if got := fmt.Sprint(r.Addresses("192.0.2.7", "db", "", "*")); got != addresses || changes.Load() != count {
				t.Errorf("got %s after %d changes, want %s after %d", got, changes.Load(), addresses, count)
			}
		}
		want(0, "[192.0.2.7]", 0)
		synctest.Wait()
		s.set("db", 0, "10.0.0.3", "10.0.0.2")
		want(minLookupInterval, "[10.0.0.2 10.0.0.3 192.0.2.7]", 1)
		s.set("db", 0, "10.0.0.2", "10.0.0.3")
		want(refreshInterval, "[10.0.0.2 10.0.0.3 192.0.2.7]", 1)
		s.set("db", 0, "10.0.0.4")
		want(refreshInterval, "[10.0.0.4 192.0.2.7]", 2)
	})
}

func TestFailures(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		want := func(after time.Duration, failures ...Failure) {
			t.Helper()
			time.Sleep(after)
			if got := r.Failures("db:1", "db:2", "192.0.2.7:1", ""); !slices.Equal(got, failures) {
				t.Errorf("got %+v, want %+v", got, failures)
			}
		}
		s.set("db", 5*time.Second, "10.0.0.2")
		want(0)
		want(3*time.Second, Failure{Host: "db", NoAddress: true})
		want(10 * time.Minute)
		s.set("db", 0)
		want(4 * time.Minute)
		want(2*time.Minute, Failure{Host: "db", NotFound: true})
		s.set("db", 0, "10.0.0.2")
		want(refreshInterval + time.Second)
	})
}

func TestFiles(t *testing.T) {
	const former = `{"db":["10.0.0.2"],"unresolved":null}` // as 0.4.0 wrote it
	for content, want := range map[string]string{
		`{"db":["10.0.0.3"]}`: "10.0.0.3:1", `{"db":[""]}`: "10.0.0.2:1", `{"db":["10.`: "10.0.0.2:1", `null`: "10.0.0.2:1",
	} {
		o := Options{File: filepath.Join(t.TempDir(), FileName), ReadOnlyFile: filepath.Join(t.TempDir(), FileName)}
		if err := errors.Join(os.WriteFile(o.File, []byte(content), 0o600), os.WriteFile(o.ReadOnlyFile, []byte(former), 0o600)); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			o.Lookup = new(nameServer).lookup
			r := New(o)
			defer r.Close()
			wantDial(t, r, want, 0)
		})
	}
}

func TestFailedWriteIsRepeated(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		obstacle := r.o.File + ".new"
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}
		s.set("db", 0, "10.0.0.2")
		wantDial(t, r, "10.0.0.2:1", 0)
		synctest.Wait()
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * saveInterval)
		if got := loadFiles(r.o.File); len(got["db"]) != 1 {
			t.Errorf("saved %v", got)
		}
	})
}

func TestListenUsesTheLastKnownAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, s *nameServer, r *Resolver) {
		s.set("db", 0, "fd00::2", "10.0.0.2")
		_, _ = Listen(r, "db:1", func(at string) (string, error) { return at, nil })
		time.Sleep(2 * unusedTimeout)
		r.Close()
		s.set("db", time.Hour)
		next := New(r.o)
		defer next.Close()
		for _, usable := range []string{"10.0.0.2:1", "db:1"} {
			began := time.Now()
			got, err := Listen(next, "db:1", func(at string) (string, error) {
				if at != usable && at != "db:1" {
					return "", syscall.EADDRNOTAVAIL
				}
				return at, nil
			})
			if got != usable || time.Since(began) > StartupTimeout {
				t.Errorf("got %q, %v after %v; want %q", got, err, time.Since(began), usable)
			}
		}
	})
}

func TestAddressesHaveNoZone(t *testing.T) {
	lookup := func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("fe80::1%eth0")}, nil
	}
	got, err := lookupAddresses(t.Context(), lookup, "db1")
	if err != nil || len(got) != 1 || got[0].String() != "fe80::1" {
		t.Errorf("got %v, %v; want fe80::1", got, err)
	}
}
