package rpc

import (
	"context"
	"sync"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
)

// route is the way to the leader for the sessions of this node, for as long as that one leads. Only a session's
// receiver calls enter, heartbeat and leave for it.
type route interface {
	// enter begins the session at the leader.
	enter(*session) leaderSession
	// gone is closed when the route is no more.
	gone() <-chan struct{}
}

// leaderSession is a session as the leader has it, by one route.
type leaderSession interface {
	// heartbeat passes one on: as a message, if it has to be sent, or as it was understood.
	heartbeat(*witnessv1.Heartbeat, arbiter.Heartbeat)
	leave()
}

// localRoute is the route while this node leads.
type localRoute struct{ term Term }

func (r localRoute) gone() <-chan struct{} { return r.term.Done() }

func (r localRoute) enter(s *session) leaderSession { return localSession{r.term.Join(s.agent, s)} }

type localSession struct{ arbiter.Session }

func (s localSession) heartbeat(_ *witnessv1.Heartbeat, hb arbiter.Heartbeat) { s.Heartbeat(hb) }
func (s localSession) leave()                                                 { s.Leave() }

// keepRoute finds, again and again, where the sessions of this node are heard: here while this node leads,
// else at the leader. Runs until ctx ends.
func (s *Server) keepRoute(ctx context.Context) {
	for ctx.Err() == nil {
		term, changed := s.leading()
		leader := s.group.Leader()
		switch {
		case term != nil:
			s.use(ctx, localRoute{term})
		case leader != "" && leader != s.node:
			s.relayTo(ctx, leader)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(again):
		}
	}
}

// use sends the sessions by a route until it is gone.
func (s *Server) use(ctx context.Context, r route) {
	s.log.DebugContext(ctx, "sessions moved", "sessions", s.sessions.count())
	s.sessions.move(r)
	select {
	case <-r.gone():
	case <-ctx.Done():
	}
	s.sessions.move(nil)
}

// relayTo carries the sessions to a leader for as long as it leads. Whoever calls a leader that has died must hear at
// once that there is another, perhaps this node itself.
func (s *Server) relayTo(ctx context.Context, leader string) {
	ctx, cancel := context.WithCancel(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer cancel()
	parts.Go(func() { s.watchLeader(ctx, cancel, leader) })
	conn, err := s.relays.ready(ctx, leader)
	if err != nil {
		s.log.DebugContext(ctx, "leader not reached", "leader", leader, "error", err)
		return
	}
	r := newRelay()
	accepted := make(chan struct{})
	parts.Go(func() {
		defer close(r.done)
		err := r.run(ctx, conn, s.node, accepted)
		s.log.DebugContext(ctx, "relay ended", "leader", leader, "error", err)
	})
	select {
	case <-accepted:
		s.use(ctx, r)
	case <-r.done:
	case <-time.After(reach): // it does not answer: look again who leads
	case <-ctx.Done():
	}
}

// watchLeader ends a relay when another node leads. That none is known is no reason: the relay may still work.
func (s *Server) watchLeader(ctx context.Context, end func(), leader string) {
	defer end()
	for {
		changed := s.group.LeaderChanged()
		if now := s.group.Leader(); now != "" && now != leader {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// lookAtPeers is how often a node sees to it that it has a connection to each other one.
const lookAtPeers = 10 * time.Second

// keepPeers has the connections ready by which sessions are carried to any node that comes to lead: the leases of
// thousands of agents must not wait for a handshake, perhaps behind those of thousands of others. Connections to nodes
// that have been removed or have moved are closed. Runs until ctx ends.
func (s *Server) keepPeers(ctx context.Context) {
	for {
		there := make(map[string]bool)
		for _, n := range s.nodes() {
			there[n.APIAddress] = true
			if n.ID == s.node {
				continue
			}
			if conn, err := s.relays.conn(n.APIAddress); err == nil {
				conn.Connect()
			}
		}
		s.peers.keep(there)
		s.relays.keep(there)
		select {
		case <-ctx.Done():
			return
		case <-time.After(lookAtPeers):
		}
	}
}
