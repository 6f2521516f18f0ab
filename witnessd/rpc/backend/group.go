package backend

import (
	"context"
	"io"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Group is the witness's Raft group: its nodes and their replicated log.
type Group interface {
	// Leader returns the current leader as far as this node knows, or "".
	Leader() string
	// LeaderChanged returns a channel that is closed when the leader changes. Call it before Leader.
	LeaderChanged() <-chan struct{}
	// Status returns this node's local view.
	Status() Status
	// Read waits until this node's ledger contains everything committed before the call. On a follower it returns
	// ErrNotLeading.
	Read(ctx context.Context) error
	// AddNode, RemoveNode, Transfer and Backup return ErrNotLeading on a follower.
	AddNode(ctx context.Context, n ledger.Node) error
	RemoveNode(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	Backup(ctx context.Context, w io.Writer) error
	// Record commits a ledger entry.
	Record(ctx context.Context, entry []byte) error
}

// Status is a node's local view of the Raft group.
type Status struct {
	Term      uint64
	Committed uint64
	Applied   uint64
	// LeaderHeard is the time since the last contact with the leader: zero on the leader, negative if there was
	// none.
	LeaderHeard time.Duration
	Members     []Member
	// DiskFree returns the free bytes in the data directory, or zero if unknown. CommitTime is the latency of this
	// node's last commit, or zero if it has made none.
	DiskFree   func() uint64
	CommitTime time.Duration
	// WitnessID is the identity of the witness that this node's data belongs to; empty: it has none yet.
	WitnessID string
	// Empty and CatchingUp are the two steps before a node that started without data may vote.
	Empty, CatchingUp bool
	// LastCommitted returns the index of the ledger's last committed entry. It may read from disk.
	LastCommitted func() (uint64, error)
	// Answering returns the nodes that answer this node in Raft now, and this node; nil if it does not lead.
	Answering func(context.Context) []string
	// Describe adds what other parts of this node report to its status; nil: nothing.
	Describe func(*witnessv1.NodeStatus)
	// Links returns the results of this node's probes, after it has probed the named nodes; nil: it makes none.
	Links func(ctx context.Context, probe []string) *witnessv1.NodeLinks
	// CheckClock returns a refusal unless a majority of the voters agrees with this node's wall clock; nil: no check.
	CheckClock func(context.Context) *pair.Refusal
}

// Member is a node in the Raft configuration.
type Member struct {
	ID          string
	RaftAddress string
	Voter       bool
	Heard       time.Duration // since the leader's last contact; negative if none, or on a follower
}
