// Package backend holds what the gRPC server and its services share: the node's ledger, Raft group and leader term,
// its connections to other nodes, the caller of a request, and the conversion of errors to gRPC statuses.
package backend

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Config holds a node's dependencies. rpc.Options documents them.
type Config struct {
	NodeID          string
	Version         string
	Place           []string
	Leading         func() (Term, <-chan struct{})
	Group           Group
	Ledger          *ledger.Ledger
	ConfiguredNodes []ledger.Node
	Dial            func(ctx context.Context, address string) (net.Conn, error)
	Identity        *identity.Keeper    // nil with --insecure
	CountRejection  func(reason string) // optional
	Wall            func() int64        // Unix milliseconds
	Uptime          func() time.Duration
	Log             *slog.Logger // optional
}

// Backend is the node as its gRPC services see it.
type Backend struct {
	Config

	Peers    *PeerPool      // for forwarded calls and status queries
	Refusals limits.Quota   // limits logged and audited refusals, by caller
	Stopping chan struct{}  // closed when the shutdown starts, which ends all streams
	Work     sync.WaitGroup // goroutines that the shutdown waits for
}

// New returns a backend. It opens no connections yet.
func New(c Config) *Backend {
	if c.CountRejection == nil {
		c.CountRejection = func(string) {}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	b := &Backend{Config: c, Refusals: limits.Quota{Rate: refusalRate()}, Stopping: make(chan struct{})}
	b.Peers = b.NewPeerPool()
	return b
}

// FindRecord looks a pair up in this node's ledger, which may be stale.
func (b *Backend) FindRecord(nameOrID string) (pair.Record, bool) {
	if r, ok := b.Ledger.PairByName(nameOrID); ok {
		return r, true
	}
	return b.Ledger.Pair(pair.ID(nameOrID))
}
