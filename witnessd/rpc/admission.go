package rpc

import (
	"errors"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/proto/identity"
)

// Limits on connections and calls. A peer that reaches a limit is rejected without affecting other peers.
const (
	maxHandshakesPerAddress = 256              // high, because all agents may connect through one load balancer
	maxHandshakes           = 1024             // in progress, from all addresses
	maxAnonymousConns       = 1024             // connections without a certificate
	maxCallsPerUser         = 128              // concurrent, across all of the user's connections
	handshakeTimeout        = 10 * time.Second // hosts are slow right after boot
	prefaceTimeout          = 3 * time.Second  // for the HTTP/2 preface; a stopping node waits this long
	handshakeEvictionDelay  = time.Second      // enough for a thousand agents that connect at once
	idleTimeout             = 5 * time.Minute
	maxHeaderBytes          = 16 << 10
)

// Values of the reason label of witnessd_turned_away_total, in addition to those of package admission.
const (
	turnedRight      = "right"      // permission denied
	turnedRequest    = "request"    // malformed request or invalid name
	turnedSessions   = "sessions"   // too many, or two agents for one host
	turnedHeartbeats = "heartbeats" // too frequent, or delayed for their volume
	turnedPairs      = "pairs"      // too many
	turnedEnrolment  = "enrolment"  // invalid token, too many tokens, or rate limit
	turnedRefusals   = "refusals"   // refused changes that exceed the caller's audit quota
)

// TurnedAway lists the reasons for which connections and calls are rejected, as metric label values.
func TurnedAway() []string {
	return []string{
		admission.Handshakes, admission.Connections, admission.FailedHandshake, admission.Pings, admission.Calls,
		admission.Message, turnedRight, turnedRequest, turnedSessions, turnedHeartbeats, turnedPairs, turnedEnrolment,
		turnedRefusals,
	}
}

// listenForPeers wraps l in a listener that does the TLS handshake and identifies each peer.
func (s *Server) listenForPeers(l net.Listener) *admission.Listener {
	return admission.Listen(l, admission.Options{
		Identity: s.identity, Protocols: []string{identity.HTTP2}, Turned: s.turned, Log: s.log,
		Limits: admission.Limits{
			Shake: handshakeTimeout, Chance: handshakeEvictionDelay, ShakesOfOne: maxHandshakesPerAddress, Shakes: maxHandshakes, Strangers: maxAnonymousConns,
			OpenOf: func(who identity.Identity) int { return limitsFor(who.Kind).conns },
		},
	})
}

// dispatchConns hands each connection to the gRPC server for its kind of peer, until Stop.
func (s *Server) dispatchConns(d *admission.Listener) error {
	for {
		conn, err := d.Accept()
		if errors.Is(err, net.ErrClosed) {
			select {
			case <-s.stopping:
				return nil
			default:
				return err // unexpected: a node that cannot accept calls must not keep running
			}
		}
		if err != nil { // for example, out of file descriptors; open connections still work
			s.log.Warn("cannot accept connection", "error", err)
			time.Sleep(again)
			continue
		}
		g, ok := conn.(*admission.Conn)
		if !ok || !s.servers[g.Info.Peer.Kind].offerConn(g) {
			_ = conn.Close()
		}
	}
}
