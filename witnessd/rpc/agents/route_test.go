package agents

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// changingGroup is a group whose leader can change.
type changingGroup struct {
	backend.Group
	leader  string
	mu      sync.Mutex
	changed chan struct{}
}

func (g *changingGroup) Leader() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leader
}

func (g *changingGroup) LeaderChanged() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.changed
}

func (g *changingGroup) setLeader(leader string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leader = leader
	close(g.changed)
	g.changed = make(chan struct{})
}

// TestDeadLeaderIsNotWaitedFor: a node stops dialing an unresponsive leader as soon as another node, possibly
// itself, is elected.
func TestDeadLeaderIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := &changingGroup{leader: "n2", changed: make(chan struct{})}
		silent := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		s := New(backend.New(backend.Config{
			NodeID: "n1", Group: group, Ledger: ledger.New(), Dial: silent,
			ConfiguredNodes: []ledger.Node{{ID: "n2", APIAddress: "n2:7401"}},
		}))
		defer s.relays.Close()
		began := time.Now()
		go func() {
			synctest.Sleep(limits.PeerTimeout / 10)
			group.setLeader("n1")
		}()
		s.relayTo(t.Context(), "n2")
		if took := time.Since(began); took != limits.PeerTimeout/10 {
			t.Errorf("called the old leader for %v, %v after there was a new one", took, took-limits.PeerTimeout/10)
		}
	})
}
