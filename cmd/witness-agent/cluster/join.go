package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// wideTimeout makes a lease outlast an election of a witness with raft.profile wide.
	wideTimeout = 5 * time.Second
	// defaultSyncTimeout outlasts a lease and an election, also with wideTimeout.
	defaultSyncTimeout = 15 * time.Second
	// partnerTimeout is how long a command waits for one that runs beside it on the other node.
	partnerTimeout = 3 * time.Second
)

// errPartnerPending means that the command has yet to run on the other node.
var errPartnerPending = errors.New("waiting for the other node")

// chooseTimeout returns quorum.device.timeout. A repeated join keeps what an administrator has tuned.
func chooseTimeout(c conf, wide bool) time.Duration {
	timeout := time.Duration(vote.DefaultTimeout)
	if c.usesAgent {
		timeout = c.Device.Timeout
	}
	if wide {
		return max(timeout, wideTimeout)
	}
	return timeout
}

func chooseSyncTimeout(c conf) time.Duration {
	if c.usesAgent {
		return c.Device.SyncTimeout
	}
	return defaultSyncTimeout
}

// encodeRequest returns the content of joinFile: the timeout, and a digest that identifies the corosync cluster. Names
// alone do not, because many clusters keep a default one.
func encodeRequest(c conf, timeout time.Duration) string {
	var nodes []string
	for _, node := range c.Nodes {
		nodes = append(nodes, fmt.Sprint(node.ID, " ", node.Address))
	}
	slices.Sort(nodes)
	digest := sha256.Sum256(fmt.Append(nil, c.ClusterName, nodes))
	return fmt.Sprintf("%d %x", timeout.Milliseconds(), digest[:8])
}

func (n *node) readRequest() (request string, timeout time.Duration, err error) {
	raw, err := filesys.Read(n.statePath(joinFile))
	if err != nil {
		return "", 0, err
	}
	var milliseconds uint32
	if _, err := fmt.Sscan(string(raw), &milliseconds); err != nil {
		return "", 0, fmt.Errorf("%s is damaged (%w); run witness-agent cluster join", n.statePath(joinFile), err)
	}
	return string(raw), time.Duration(milliseconds) * time.Millisecond, nil
}

// join checks the node, calls prepare to set up its agent, and switches to the witness if the partner is ready.
func (n *node) join(ctx context.Context, o Options, prepare func(context.Context) error) error {
	c, err := n.loadConf()
	if err == nil {
		err = n.checkJoin(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("this node cannot join, and nothing was changed:\n%w", err)
	}
	timeout := chooseTimeout(c, o.Wide)
	next, err := c.file.UseDevice(n.listenAddress(), timeout, chooseSyncTimeout(c))
	if err != nil {
		return err
	}
	n.printWarnings(ctx, c, timeout)
	if o.DryRun {
		n.printDryRun(c, next)
		return nil
	}
	lock, err := n.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := n.takeSnapshot(ctx); err != nil {
		return err
	}
	defer func() { n.found = nil }()
	if err = prepare(ctx); err == nil {
		err = n.startAgent(ctx)
	}
	if err == nil {
		err = n.requestJoin(c, timeout)
	}
	if err != nil {
		return explainRollback(err, n.restoreAgent(context.WithoutCancel(ctx)))
	}
	switch err := n.finishJoin(ctx, partnerTimeout); {
	case errors.Is(err, errPartnerPending):
		n.printf("next: run the same command for the other node. Both nodes then switch to the witness by themselves")
	case err != nil && n.canUndoJoin(ctx):
		return explainRollback(err, n.undoJoin(context.WithoutCancel(ctx)))
	case err != nil:
		return fmt.Errorf("%w\nThe agent keeps trying. Repeat this command to see the result, or undo it with "+
			"witness-agent cluster leave", err)
	}
	return nil
}

// startAgent returns once the witness answers an agent that serves the cluster.
func (n *node) startAgent(ctx context.Context) error {
	verbs := []string{"enable"}
	if _, err := n.askAgent(ctx); err != nil {
		verbs = append(verbs, "restart") // it may be running without the cluster section
	}
	if err := n.controlUnit(ctx, agentUnit, verbs...); err != nil {
		return err
	}
	return waitUntil(ctx, stepTimeout, func() error {
		s, err := n.askWitness(ctx)
		if err == nil {
			n.printf("agent: running as node %s of cluster %s, and enabled at boot", n.config.Host, s.answer.GetName())
		}
		return err
	})
}

// requestJoin lets the partner switch. The former file is saved first, because the partner may edit a shared one.
func (n *node) requestJoin(c conf, timeout time.Duration) error {
	outdated := []string{leaveFile}
	if !n.hasState(joinFile) {
		outdated = append(outdated, undoFile)
	}
	if err := errors.Join(n.removeState(outdated...), n.saveFormer(c)); err != nil {
		return err
	}
	return n.saveState(joinFile, encodeRequest(c, timeout))
}

// saveFormer saves the file that leave restores from. It is empty for a node that was switched by hand.
func (n *node) saveFormer(c conf) error {
	switch {
	case !c.usesAgent:
		return n.saveState(formerFile, c.file.String())
	case !n.hasState(formerFile):
		return n.saveState(formerFile, "")
	}
	return nil
}

// finishJoin carries out the saved request, if the partner becomes ready within the given time.
func (n *node) finishJoin(ctx context.Context, wait time.Duration) error {
	request, timeout, err := n.readRequest()
	if err != nil {
		return err
	}
	if err := waitUntil(ctx, wait, func() error { return n.checkPartner(ctx, request) }); err != nil {
		return err
	}
	n.found.partnerReady = true
	c, err := n.loadConf()
	if err != nil {
		return err
	}
	// Days may have passed since the request.
	if err := n.checkJoin(ctx, c); err != nil {
		return err
	}
	if err := n.switchToAgent(ctx, c, timeout); err != nil {
		return err
	}
	n.switched = true
	if err := n.awaitBothVotes(ctx); err != nil {
		return err
	}
	n.switched = false
	n.printf("joined: both nodes have the witness's vote")
	if c, err = n.loadConf(); err == nil {
		err = n.checkRunning(ctx, c)
	}
	if err != nil {
		n.printf("warning: %v", err)
	}
	return n.removeState(joinFile, undoFile)
}

// checkPartner verifies that the partner has made the same request, or has switched already.
func (n *node) checkPartner(ctx context.Context, request string) error {
	s, err := n.askWitness(ctx)
	if err != nil {
		return err
	}
	switch partner := s.answer.GetPartnerReport(); {
	case partner.GetJoinRequest() == request:
		return nil
	case partner.GetJoinRequest() == "" && !isConnected(partner):
		return errPartnerPending
	case partner.GetJoinRequest() == "" && partner.GetClusterName() == s.report.GetClusterName():
		return nil
	}
	return fmt.Errorf("%s has another cluster name or node list in its corosync.conf, or only one of the nodes has "+
		"used --wide", s.answer.GetPartner())
}

func (n *node) switchToAgent(ctx context.Context, c conf, timeout time.Duration) error {
	next, err := c.file.UseDevice(n.listenAddress(), timeout, chooseSyncTimeout(c))
	if err != nil {
		return err
	}
	// The partner can keep a join unfinished for days, and each reload would activate an administrator's draft.
	if n.switched && c.file.String() == next.String() {
		if s, _ := n.askAgent(ctx); isConnected(s.report) {
			return nil
		}
	}
	n.switched = false
	if err := errors.Join(n.saveFormer(c), n.saveUndo(ctx, c, next)); err != nil {
		return err
	}
	if err := n.installConf(ctx, c, next); err != nil {
		return err
	}
	// corosync-qdevice reads its server and timeout only when it starts.
	if s, err := n.askAgent(ctx); err != nil || !isConnected(s.report) || s.report.GetTimeout().AsDuration() != timeout {
		n.found.qdeviceRestarted = true
		return n.startQdevice(ctx, "restart")
	}
	return n.startQdevice(ctx, "start")
}

func (n *node) awaitBothVotes(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := waitUntil(ctx, stepTimeout, func() error {
		if n.hasPartnerWithdrawn(ctx) {
			cancel(errors.New("the other node's join has failed or was canceled"))
		}
		return n.checkBothVotes(ctx)
	})
	return cmp.Or(context.Cause(ctx), err)
}

func (n *node) checkBothVotes(ctx context.Context) error {
	s, err := n.askWitness(ctx)
	if err != nil {
		return err
	}
	partner := s.answer.GetPartnerReport()
	if isConnected(s.report) && (partner.GetVote() != witnessv1.Vote_VOTE_YES || !partner.GetConfirmed()) {
		return fmt.Errorf("%s does not have the witness's vote; see journalctl -u %s there",
			cmp.Or(s.answer.GetPartner(), "the other node"), agentUnit)
	}
	return n.checkVote(ctx)
}
