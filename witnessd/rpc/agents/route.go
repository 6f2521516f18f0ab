package agents

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// route connects this node's sessions to one leader. A session uses it only from its receiver goroutine.
type route interface {
	// openSession opens the session on the leader.
	openSession(*session) leaderSession
	// closedChan returns a channel that is closed when the route ends.
	closedChan() <-chan struct{}
}

// leaderSession is a session's handle on the leader, through one route.
type leaderSession interface {
	// passHeartbeat takes both forms of a heartbeat: a relay sends the message, and the local term uses the converted
	// value.
	passHeartbeat(*witnessv1.Heartbeat, leader.Heartbeat)
	closeSession()
}

// localRoute is the route while this node leads.
type localRoute struct{ term backend.Term }

func (r localRoute) closedChan() <-chan struct{} { return r.term.Done() }

func (r localRoute) openSession(s *session) leaderSession {
	return localSession{r.term.Join(s.agent, s)}
}

type localSession struct{ leader.Session }

func (s localSession) passHeartbeat(_ *witnessv1.Heartbeat, hb leader.Heartbeat) { s.Heartbeat(hb) }

func (s localSession) closeSession() { s.Leave() }

// maintainRoute routes this node's sessions to the local term while it leads, and through a relay otherwise, until
// ctx ends.
func (a *Service) maintainRoute(ctx context.Context) {
	for ctx.Err() == nil {
		term, changed := a.Leading()
		leader := a.Group.Leader()
		switch {
		case term != nil:
			a.useRoute(ctx, localRoute{term})
		case leader != "" && leader != a.NodeID:
			a.relayTo(ctx, leader)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(limits.LeaderRetryInterval):
		}
	}
}

// useRoute makes r the current route until it ends.
func (a *Service) useRoute(ctx context.Context, r route) {
	a.Log.DebugContext(ctx, "sessions rerouted", "sessions", a.sessions.count())
	a.sessions.setRoute(r)
	select {
	case <-r.closedChan():
	case <-ctx.Done():
	}
	a.sessions.setRoute(nil)
}

// relayTo relays the sessions to a leader for as long as it leads. Dialing a dead leader stops as soon as another
// node, possibly this one, is elected.
func (a *Service) relayTo(ctx context.Context, leader string) {
	ctx, cancel := context.WithCancel(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer cancel()
	parts.Go(func() { a.watchLeader(ctx, cancel, leader) })
	conn, err := a.relays.WaitReady(ctx, leader)
	if err != nil {
		a.Log.DebugContext(ctx, "leader unreachable", "leader", leader, "error", err)
		return
	}
	r := newRelay()
	accepted := make(chan struct{})
	parts.Go(func() {
		defer close(r.done)
		err := r.run(ctx, conn, a.NodeID, accepted)
		a.Log.DebugContext(ctx, "relay ended", "leader", leader, "error", err)
	})
	select {
	case <-accepted:
		a.useRoute(ctx, r)
	case <-r.done:
	case <-time.After(limits.PeerTimeout): // no response: look the leader up again
	case <-ctx.Done():
	}
}

// watchLeader calls end when another node becomes the leader. While no leader is known, the relay may still work.
func (a *Service) watchLeader(ctx context.Context, end func(), leader string) {
	defer end()
	for {
		changed := a.Group.LeaderChanged()
		if now := a.Group.Leader(); now != "" && now != leader {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// peerCheckInterval is how often a node checks that it is connected to every other node.
const peerCheckInterval = 10 * time.Second

// maintainPeers keeps a relay connection open to every node that could become the leader, so that thousands of leases
// do not wait for a handshake that may be queued behind thousands of others. It closes connections to removed or
// moved nodes, and runs until ctx ends.
func (a *Service) maintainPeers(ctx context.Context) {
	for {
		there := make(map[string]bool)
		for _, n := range a.AllNodes() {
			there[n.APIAddress] = true
			if n.ID == a.NodeID {
				continue
			}
			a.relays.Connect(n.APIAddress)
		}
		a.Peers.Retain(there)
		a.relays.Retain(there)
		if clock.Sleep(ctx, peerCheckInterval) != nil {
			return
		}
	}
}
