package link_test

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/routing/vip"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// fakeTracker has one client, unless its port is 0.
type fakeTracker struct {
	port     atomic.Uint32
	recorded chan string
}

func (f *fakeTracker) ListFor(string) (string, []vip.Connection, bool) {
	client := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(f.port.Load()))
	return "p-1", []vip.Connection{{Server: netip.MustParseAddrPort("192.0.2.9:5432"), Client: client}}, client.Port() != 0
}

func (f *fakeTracker) Record(host, pair string, list []vip.Connection) {
	f.recorded <- fmt.Sprint(host, " ", pair, " ", list)
}

// The mirror receives each change of the primary's clients once.
func TestWatchClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, primary, mirror := newNetwork(), &fakeTracker{}, &fakeTracker{recorded: make(chan string, 100)}
		a, b := newHostAs(t, n, "db1", nil, primary), newHostAs(t, n, "db2", nil, mirror)
		defer a.end()
		defer b.end()
		b.SetPeers(map[string]string{"db1": a.address})
		time.Sleep(time.Second)
		b.sendRequest("db1", 1)
		for _, port := range []uint32{40000, 40001} {
			primary.port.Store(port)
			time.Sleep(2 * time.Second)
			if len(mirror.recorded) != 1 {
				t.Fatalf("received %d lists, want 1", len(mirror.recorded))
			}
			if got, want := <-mirror.recorded, fmt.Sprintf("db1 p-1 [{192.0.2.9:5432 192.0.2.1:%d}]", port); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

// An agent of an earlier release is asked once, and its link stays up.
func TestWatchClientsFormerRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		former := &rawPartner{handle: func(stream linkServer) error {
			for {
				m, err := stream.Recv()
				if err != nil {
					return err
				}
				_ = stream.Send(&witnessv1.LinkResponse{Host: "db1", Sequence: m.GetSequence()})
			}
		}}
		defer former.serve(n, "db1.example:7412")()
		b := newHostAs(t, n, "db2", nil, &fakeTracker{})
		defer b.end()
		b.SetPeers(map[string]string{"db1": "db1.example:7412"})
		for sequence := range uint64(5) {
			time.Sleep(time.Second)
			b.sendRequest("db1", sequence+1)
		}
		if answers, dials := len(b.answers.all()), len(n.dialled("db1.example:7412")); answers != 5 || dials != 2 {
			t.Errorf("got %d answers after %d connections, want 5 after 2", answers, dials)
		}
	})
}
