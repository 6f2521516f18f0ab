package agent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/httpapi"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// fakeReplicator is a fakeDB that supports replicas. Its fields are guarded by fakeDB.mu.
type fakeReplicator struct {
	*fakeDB
	got replicatorCalls
}

// replicatorCalls holds the latest arguments that an engine has received.
type replicatorCalls struct {
	topology, atOperation engine.Topology
	peer                  engine.Peer
	password              string
}

func (d *fakeReplicator) set(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

func (d *fakeReplicator) copyCalls() (got replicatorCalls) {
	d.set(func() { got = d.got })
	return got
}

func (d *fakeReplicator) SetTopology(t engine.Topology)  { d.set(func() { d.got.topology = t }) }
func (d *fakeReplicator) Password(partner string) string { return "for " + partner }

func (d *fakeReplicator) Follow(ctx context.Context, p engine.Peer, progress func(engine.Progress)) error {
	password, err := p.Password(ctx)
	if err != nil {
		return err
	}
	d.set(func() {
		d.got.peer, d.got.password, d.got.atOperation, d.st.Replayed = p, password, d.got.topology, d.st.Position
	})
	return d.fakeDB.Follow(ctx, p, progress)
}

func (d *fakeReplicator) Promote(ctx context.Context, p engine.Peer) error {
	d.set(func() { d.got.peer, d.got.atOperation = p, d.got.topology })
	time.Sleep(100 * time.Millisecond)
	return d.fakeDB.Promote(ctx, p)
}

// copyHost is a host with a kernel fence and a fakeReplicator. Host dbN has the address 192.0.2.N.
type copyHost struct {
	*testHost
	engine *fakeReplicator
}

func (w *world) startCopy(name string) copyHost {
	h := w.newFencedHost(name)
	eng := &fakeReplicator{fakeDB: h.db}
	h.customize = func(_ *config.Config, o *Options) {
		o.Engines["main"] = eng
		o.Lookup = func(_ context.Context, host string) ([]netip.Addr, error) {
			ip, err := netip.ParseAddr("192.0.2." + strings.TrimPrefix(host, "db"))
			if err != nil {
				ip = netip.MustParseAddr("192.0.2.200") // a node, or the fake database's own name
			}
			return []netip.Addr{ip}, nil
		}
	}
	h.start()
	w.t.Cleanup(h.stop)
	return copyHost{h, eng}
}

// recordEpoch makes the witness answer with the next epoch, whose right is sole.
func (w *world) recordEpoch(primary, mirror string, replicas ...string) {
	member := func(host string) *witnessv1.Member {
		return &witnessv1.Member{Host: host, Instance: "main", LinkAddress: host + ":7412", ServiceAddress: host + ":5432"}
	}
	r := leasedAnswer()
	r.Primary, r.Mirror, r.Right, r.Mode = primary, mirror, witnessv1.Right_RIGHT_SOLE, witnessv1.Mode_MODE_MANUAL
	if len(replicas) > 0 {
		for _, host := range append(replicas, primary, mirror) {
			r.Hosts = append(r.Hosts, &witnessv1.Replica{Member: member(host), Spare: true})
		}
	}
	w.set(func() {
		if len(w.pairs) > 0 {
			r.Epoch, r.Revision = w.pairs[0].GetEpoch()+1, w.pairs[0].GetRevision()+1
		}
		w.pairs = []*witnessv1.PairAnswer{r}
		w.partner = func(host string) *witnessv1.Member {
			if host == primary {
				return member(mirror)
			}
			return member(primary)
		}
	})
}

// withReplica runs a test with the primary db1, the mirror db2 and the spare db3.
func withReplica(t *testing.T, test func(t *testing.T, w *world, a, b, c copyHost)) {
	t.Helper()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.recordEpoch("db1", "db2", "db3")
		a, b, c := w.startCopy("db1"), w.startCopy("db2"), w.startCopy("db3")
		time.Sleep(7 * time.Second)
		test(t, w, a, b, c)
	})
}

func (h *testHost) answersOK(path string) bool {
	out := httptest.NewRecorder()
	httpapi.RoleHandler(h.w.clock, h.agent.status.Load).ServeHTTP(out, httptest.NewRequest(http.MethodGet, path, nil))
	return out.Code == http.StatusOK
}

func (h *testHost) lastReport() *witnessv1.PairReport {
	return h.w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetMember().GetHost() == h.name })
}
