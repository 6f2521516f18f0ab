package witnessd

import (
	"context"
	"errors"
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

// runLeader runs the leader's tasks for one term, and returns when all but the webhooks have stopped.
func (n *Node) runLeader(ctx context.Context, term uint64) {
	n.health.inTerm.Store(true)
	defer n.health.inTerm.Store(false)
	var parts sync.WaitGroup
	defer parts.Wait()
	background, stop := context.WithCancel(ctx)
	defer stop()
	changes := n.ledger.Watch(background) // before anything can be decided
	parts.Go(func() { n.logEvents(background, changes) })
	successor, err := n.raiseToMinLevel(ctx)
	if err == nil {
		parts.Go(func() {
			n.registerNodes(background)
			n.raiseFormatLevel(background)
		})
		// The next term must not wait for a webhook, which reads its secret from a disk that may hang.
		n.deliveries.Go(func() { n.webhooks.Run(background) })
		err = n.runner.Serve(ctx, pair.Term(term))
	}
	if err == nil || ctx.Err() != nil {
		return
	}
	// This node still leads, but cannot serve. Only another node can make decisions now.
	n.log.ErrorContext(ctx, "leader cannot serve; transferring leadership", "term", term, "error", err)
	if err := n.stepDown(ctx, successor, err); err != nil {
		n.onFault(err)
	}
}

// stepDown transfers the leadership of a node that cannot decide, to any node if successor is empty. It returns an
// error if the node still leads.
func (n *Node) stepDown(ctx context.Context, successor string, cause error) error {
	transfer, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := n.store.TransferLeadership(transfer, successor)
	if err == nil || errors.Is(err, raftstore.ErrNotLeader) || ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("the leader can neither make decisions (%w) nor transfer the leadership: %w", cause, err)
}

// logEvents logs events while this node leads. If it falls behind, log lines are skipped; the history is still
// complete.
func (n *Node) logEvents(ctx context.Context, w *ledger.Watch) {
	for ; ctx.Err() == nil; w = n.ledger.Watch(ctx) {
		for c := range w.Changes() {
			for _, e := range c.Events {
				n.journal.Record(ctx, e.Fact)
			}
		}
	}
}

// currentTerm implements rpc.Options.Leading. It avoids returning a nil pointer in a non-nil interface.
func (n *Node) currentTerm() (rpc.Term, <-chan struct{}) {
	t, changed := n.runner.Term()
	if t == nil {
		return nil, changed
	}
	return t, changed
}

// registerNodes ensures that the ledger lists every Raft member and this node's current addresses. Agents and
// clients discover nodes from that list.
func (n *Node) registerNodes(ctx context.Context) {
	for _, want := range n.unregisteredNodes() {
		if _, err := n.store.Propose(ctx, ledger.EncodeSetNode(want)); err != nil {
			if ctx.Err() == nil {
				n.log.WarnContext(ctx, "cannot register node", "node", want.ID, "error", err)
			}
			return
		}
	}
}

const (
	// levelCheckInterval is how often the leader checks which log format levels the other nodes support.
	levelCheckInterval = 2 * time.Second
	// The first warning is logged after levelWarnAfter checks, because nodes may still be starting. It is repeated
	// every levelWarnEvery checks.
	levelWarnAfter = 5
	levelWarnEvery = 1000
)

// raiseToMinLevel raises the log of a new witness, or of an old backup, to [ledger.MinLevel]. If a member responds that
// it cannot read that level, the entry would stop it for good. Then this fails, and returns that member, which can
// still lead. Members that do not respond are not awaited, or a majority could not serve.
func (n *Node) raiseToMinLevel(ctx context.Context) (successor string, err error) {
	if n.ledger.Level() >= ledger.MinLevel {
		return "", nil
	}
	if outdated, _ := n.rpc.NodesBelowLevel(ctx, ledger.MinLevel); len(outdated) > 0 {
		return outdated[0], fmt.Errorf("a release before 0.5.0 runs on %s: upgrade all nodes to 0.5.0 first",
			strings.Join(outdated, ", "))
	}
	if _, err := n.store.Propose(ctx, ledger.EncodeRaise(ledger.MinLevel)); err != nil {
		return "", fmt.Errorf("raise the raft log format to level %d: %w", ledger.MinLevel, err)
	}
	return "", nil
}

// raiseFormatLevel enables this release's log entries once every node supports them; an older node would stop at such
// an entry. After the new level is committed, only nodes that are added are checked.
func (n *Node) raiseFormatLevel(ctx context.Context) {
	for checks := 1; n.ledger.Level() < ledger.Level; checks++ {
		outdated, err := n.tryRaiseFormatLevel(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case len(outdated) == 0:
			if err == nil { // a failed proposal is retried
				n.log.InfoContext(ctx, "raft log format upgraded: every node supports it", "log_level", ledger.Level)
				return
			}
		case checks%levelWarnEvery == levelWarnAfter:
			n.log.WarnContext(ctx, "some features are disabled until every node is up and runs this release: start or "+
				"upgrade the listed nodes, or remove them with witnessctl node remove",
				"nodes", strings.Join(outdated, ", "), "missing", "--accept-discard, disposable tables")
		}
		select {
		case <-ctx.Done():
		case <-time.After(levelCheckInterval):
		}
	}
}

// tryRaiseFormatLevel raises the level, or returns the nodes that prevent that.
func (n *Node) tryRaiseFormatLevel(ctx context.Context) (blocking []string, err error) {
	unlock, err := n.lockFormatLevel(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	outdated, unreachable := n.rpc.NodesBelowLevel(ctx, ledger.Level)
	if len(outdated)+len(unreachable) > 0 {
		return slices.Concat(outdated, unreachable), nil
	}
	_, err = n.store.Propose(ctx, ledger.EncodeRaise(ledger.Level))
	return nil, err
}

// lockFormatLevel serializes raising the level and adding a node. Otherwise a node that was checked against the old
// level could join after the members were checked against the new one.
func (n *Node) lockFormatLevel(ctx context.Context) (unlock func(), err error) {
	if n.ledger.Level() == ledger.Level {
		return func() {}, nil // the level is final, so additions need not wait for each other
	}
	select {
	case n.levelLock <- struct{}{}:
		return func() { <-n.levelLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *Node) unregisteredNodes() []ledger.Node {
	there := n.ledger.Nodes()
	self := ledger.Node{ID: n.config.Node, RaftAddress: n.config.Raft.Advertise, APIAddress: n.config.API.Advertise}
	wanted := []ledger.Node{}
	if !slices.Contains(there, self) {
		wanted = append(wanted, self)
	}
	members := n.store.Servers()
	for _, known := range n.config.configuredNodes() {
		sameID := func(other ledger.Node) bool { return other.ID == known.ID }
		member := slices.ContainsFunc(members, func(s raftstore.Server) bool { return s.ID == known.ID })
		// After witnessd recover the log has the new Raft address, and only the configuration has the new API address.
		moved := slices.ContainsFunc(members, func(s raftstore.Server) bool {
			return s.ID == known.ID && s.Address == known.RaftAddress
		}) && slices.ContainsFunc(there, func(n ledger.Node) bool { return sameID(n) && n.RaftAddress != known.RaftAddress })
		if known.ID != self.ID && (moved || (member && !slices.ContainsFunc(there, sameID))) {
			wanted = append(wanted, known)
		}
	}
	return wanted
}
