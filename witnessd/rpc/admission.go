package rpc

import (
	"errors"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/proto/identity"
)

// What one peer may take of a node before it has shown who it is. Whoever reaches a limit is turned away; nobody else
// notices.
const (
	shakesFromOne  = 256              // handshakes under way from one address: agents may all come through one balancer
	shakesAtOnce   = 1024             // from all
	strangers      = 1024             // connections without a certificate
	callsOfOne     = 128              // calls at once of one user, on all connections
	shakeTime      = 10 * time.Second // hosts that have just started are slow
	greetTime      = 3 * time.Second  // gRPC's first words, after that: a node that is being stopped waits for them
	chance         = time.Second      // a thousand agents that come at once are through by then
	idleTime       = 5 * time.Minute
	maxHeaderBytes = 16 << 10
)

// Why somebody was turned away, in a metric, beside the reasons of package admission.
const (
	turnedRight      = "right"      // no right to the call
	turnedRequest    = "request"    // what no honest caller says, or names that are not allowed
	turnedSessions   = "sessions"   // too many, or two agents for one host
	turnedHeartbeats = "heartbeats" // too many a second, or too large: those wait
	turnedPairs      = "pairs"      // too many
	turnedEnrolment  = "enrolment"  // no token that is good, too many of them, or too many hosts at once
	turnedRefusals   = "refusals"   // changes refused to one who was refused many: they are not in the history
)

// TurnedAway lists them.
func TurnedAway() []string {
	return []string{
		admission.Handshakes, admission.Connections, admission.FailedHandshake, admission.Pings, admission.Calls,
		admission.Message, turnedRight, turnedRequest, turnedSessions, turnedHeartbeats, turnedPairs, turnedEnrolment,
		turnedRefusals,
	}
}

// listenForPeers listens for all peers, and knows who they are.
func (s *Server) listenForPeers(l net.Listener) *admission.Listener {
	return admission.Listen(l, admission.Options{
		Identity: s.identity, Protocols: []string{identity.HTTP2}, Turned: s.turned, Log: s.log,
		Limits: admission.Limits{
			Shake: shakeTime, Chance: chance, ShakesOfOne: shakesFromOne, Shakes: shakesAtOnce, Strangers: strangers,
			OpenOf: func(who identity.Identity) int { return allowed(who.Kind).conns },
		},
	})
}

// distribute gives each connection to the server for its kind of peer, until Stop.
func (s *Server) distribute(d *admission.Listener) error {
	for {
		conn, err := d.Accept()
		if errors.Is(err, net.ErrClosed) {
			select {
			case <-s.stopping:
				return nil
			default:
				return err // nobody asked for that: a node that takes no calls must not go on as if it did
			}
		}
		if err != nil { // no descriptors are left, for one: what is open goes on
			s.log.Warn("no connection accepted", "error", err)
			time.Sleep(again)
			continue
		}
		g, ok := conn.(*admission.Conn)
		if !ok || !s.servers[g.Info.Peer.Kind].enter(g) {
			_ = conn.Close()
		}
	}
}
