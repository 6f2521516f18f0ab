package rpc

import (
	"context"
	"io"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// Group is the witness itself: its nodes and the log they share.
type Group interface {
	// Leader is the node that this one takes for the leader; empty: none.
	Leader() string
	// LeaderChanged is closed when Leader says something else. Take it before calling that.
	LeaderChanged() <-chan struct{}
	// Status is what this node knows by itself.
	Status() Status
	// Read waits until this node's ledger holds all that was accepted before the call. Only the leader can;
	// another node says ErrNotLeading.
	Read(ctx context.Context) error
	// AddNode, RemoveNode, Transfer and Backup are for the leader; another node says ErrNotLeading.
	AddNode(ctx context.Context, n ledger.Node) error
	RemoveNode(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	Backup(ctx context.Context, w io.Writer) error
	// Record puts an entry of the ledger's into the log.
	Record(ctx context.Context, entry []byte) error
}

// Status is what a node knows of the group by itself.
type Status struct {
	Term      uint64
	Committed uint64
	Applied   uint64
	// LeaderHeard is how long ago this node heard its leader; zero on the leader, negative: never.
	LeaderHeard time.Duration
	Members     []Member
	// DiskFree looks how many bytes are free for this node's data; zero: not known. CommitTime is how long its last change
	// took; zero: it has made none.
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
}

// Member is a node that takes part in the log.
type Member struct {
	ID          string
	RaftAddress string
	Voter       bool
	Heard       time.Duration // how long ago the leader heard it; negative: never, or this node does not lead
}
