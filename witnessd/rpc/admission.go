package rpc

import (
	"errors"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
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

// listenForPeers wraps l in a listener that does the TLS handshake and identifies each peer.
func (s *Server) listenForPeers(l net.Listener) *connlimit.Listener {
	return connlimit.Listen(l, connlimit.Options{
		Identity: s.node.Identity, Protocols: []string{identity.HTTP2}, Turned: s.node.CountRejection, Log: s.node.Log,
		Limits: connlimit.Limits{
			Shake: handshakeTimeout, Chance: handshakeEvictionDelay, ShakesOfOne: maxHandshakesPerAddress,
			Shakes: maxHandshakes, Strangers: maxAnonymousConns,
			OpenOf: func(who identity.Identity) int { return limitsFor(who.Kind).conns },
		},
	})
}

// dispatchConns hands each connection to the gRPC server for its kind of peer, until Stop.
func (s *Server) dispatchConns(d *connlimit.Listener) error {
	for {
		conn, err := d.Accept()
		if errors.Is(err, net.ErrClosed) {
			select {
			case <-s.node.Stopping:
				return nil
			default:
				return err // unexpected: a node that cannot accept calls must not keep running
			}
		}
		if err != nil { // for example, out of file descriptors; open connections still work
			s.node.Log.Warn("cannot accept connection", "error", err)
			time.Sleep(limits.LeaderRetryInterval)
			continue
		}
		g, ok := conn.(*connlimit.Conn)
		if !ok || !s.servers[g.Info.Peer.Kind].offerConn(g) {
			_ = conn.Close()
		}
	}
}
