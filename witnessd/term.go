package witnessd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// lead is what this node does while it leads one term. It returns when all of that has ended.
func (n *Node) lead(ctx context.Context, term uint64) {
	var parts sync.WaitGroup
	defer parts.Wait()
	beside, stop := context.WithCancel(ctx)
	defer stop()
	changes := n.ledger.Watch(beside) // before anything can be decided
	parts.Go(func() { n.record(beside, changes) })
	parts.Go(func() {
		n.registerNodes(beside)
		n.raise(beside)
	})
	parts.Go(func() { n.webhooks.Run(beside) })
	parts.Go(func() { n.rpc.KeepWindows(beside) })
	err := n.arbiter.Serve(ctx, pair.Term(term))
	if err == nil || ctx.Err() != nil {
		return
	}
	// The term goes on, but nobody decides in it. Another node can, or nobody can.
	n.log.ErrorContext(ctx, "term lost", "term", term, "error", err)
	transfer, cancel := context.WithTimeout(ctx, handover)
	defer cancel()
	if failed := n.store.TransferLeadership(transfer, ""); failed != nil && ctx.Err() == nil {
		n.onFault(fmt.Errorf("this node leads and cannot decide (%w), nor hand over: %w", err, failed))
	}
}

// record writes down what happens while this node leads. If it cannot keep up, lines of the log are lost;
// the history has them all the same.
func (n *Node) record(ctx context.Context, w *ledger.Watch) {
	for ; ctx.Err() == nil; w = n.ledger.Watch(ctx) {
		for c := range w.Changes() {
			for _, e := range c.Events {
				n.journal.Record(ctx, e.Fact)
			}
		}
	}
}

// leading is the term that this node leads, as the edge asks for it; nil: none.
func (n *Node) leading() (rpc.Term, <-chan struct{}) {
	t, changed := n.arbiter.Term()
	if t == nil {
		return nil, changed
	}
	return t, changed
}

// registerNodes sees to it that the ledger names every member of the log, and this node as it is now: agents
// and clients learn of nodes from there.
func (n *Node) registerNodes(ctx context.Context) {
	for _, want := range n.unregistered() {
		if _, err := n.store.Propose(ctx, ledger.EncodeSetNode(want)); err != nil {
			if ctx.Err() == nil {
				n.log.WarnContext(ctx, "node not registered", "node", want.ID, "error", err)
			}
			return
		}
	}
}

const (
	// raiseAgain is how soon a leader asks again what the other nodes read.
	raiseAgain = 2 * time.Second
	// raiseLate is after how many questions it is worth a line of the log, for nodes may still be starting, and
	// raiseRemind after how many more it is worth another.
	raiseLate   = 5
	raiseRemind = 1000
)

// raise lets the log hold what this release has added to it, as soon as every node has said that it reads that:
// a node that does not would stop. Once that is in the log nobody is asked again.
func (n *Node) raise(ctx context.Context) {
	for asked := 1; n.ledger.Level() < ledger.Level; asked++ {
		silent := n.rpc.NotReading(ctx, ledger.Level)
		switch {
		case ctx.Err() != nil:
			return
		case len(silent) == 0:
			if _, err := n.store.Propose(ctx, ledger.EncodeRaise(ledger.Level)); err == nil {
				n.log.InfoContext(ctx, "every node reads the log's new entries", "log_level", ledger.Level)
				return
			}
		case asked%raiseRemind == raiseLate:
			n.log.WarnContext(ctx, "some functions wait until every node is up and of this release: start or upgrade the "+
				"nodes that are not, or remove them with witnessctl node remove",
				"nodes", strings.Join(silent, ", "), "missing", strings.Join(withheld(n.ledger.Level()), ", "))
		}
		select {
		case <-ctx.Done():
		case <-time.After(raiseAgain):
		}
	}
}

// withheld is what does not work while the log is at a level.
func withheld(level uint32) []string {
	missing := []string{"figures of outages in the history", "recording a break glass"}
	if level < 4 {
		missing = append(missing, "drains of hosts", "campaigns", "drills")
	}
	if level < 3 {
		missing = append(missing, "settings and login rules for both hosts of a pair", "pair restart", "targets of pairs",
			"places of hosts")
	}
	if level < 2 {
		missing = append(missing, "changes in the history with who asked for them", "enrolment tokens", "labels of pairs")
	}
	if level < 1 {
		missing = append(missing, "webhooks")
	}
	return missing
}

func (n *Node) unregistered() []ledger.Node {
	there := n.ledger.Nodes()
	self := ledger.Node{ID: n.config.Node, RaftAddress: n.config.Raft.Advertise, APIAddress: n.config.API.Advertise}
	wanted := []ledger.Node{}
	if !slices.Contains(there, self) {
		wanted = append(wanted, self)
	}
	members := n.store.Servers()
	for _, known := range n.config.known() {
		sameID := func(other ledger.Node) bool { return other.ID == known.ID }
		member := slices.ContainsFunc(members, func(s raftstore.Server) bool { return s.ID == known.ID })
		// After witnessd recover the log has the new Raft address, and only the configuration has the new API address.
		moved := slices.ContainsFunc(members, func(s raftstore.Server) bool {
			return s.ID == known.ID && s.Address == known.RaftAddress
		}) && slices.ContainsFunc(there, func(n ledger.Node) bool { return sameID(n) && n.RaftAddress != known.RaftAddress })
		if known.ID != self.ID && (moved || member && !slices.ContainsFunc(there, sameID)) {
			wanted = append(wanted, known)
		}
	}
	return wanted
}
