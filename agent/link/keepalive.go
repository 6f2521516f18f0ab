package link

import (
	"time"

	"google.golang.org/grpc/keepalive"

	"github.com/witnessd/witnessd/agent/link/transport"
)

// ReserveTime and ReserveTimeout are the keepalive of witness sessions. Pings matter mainly for the reserve
// session, since missing answers reveal a dead active one. The timeout is long because disconnecting a busy node
// costs it another handshake. The ping interval grows with the report interval, up to longestReserveTime.
const (
	ReserveTime    = 30 * time.Second
	ReserveTimeout = 10 * time.Second

	longestReserveTime = 2 * time.Minute
)

func (w *Witness) withNodes() transport.ConnOptions {
	w.mu.Lock()
	defer w.mu.Unlock()
	interval := min(ReserveTime+spreadIntervals*w.reportInterval, longestReserveTime)
	pings := keepalive.ClientParameters{Time: interval, Timeout: ReserveTimeout}
	return transport.ConnOptions{Open: transport.NodeOpenTimeout, Pings: pings, NewClient: w.options.NewClient}
}

// Keepalive of connections between partners. A server must allow a ping every KeepaliveMinTime.
const (
	KeepaliveTime    = transport.KeepaliveTime
	KeepaliveTimeout = transport.KeepaliveTimeout
	KeepaliveMinTime = transport.KeepaliveMinTime
)
