package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/corosync"
)

// leave returns the node to the quorum settings that it had before the join. It does not need the witness.
func (n *node) leave(ctx context.Context, dryRun bool) error {
	if !dryRun {
		lock, err := n.lock(ctx)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	c, next, err := n.planLeave()
	if err != nil {
		return err
	}
	// The file does not tell everything: a leave may have been interrupted, or the partner has edited a shared file.
	s, _ := n.askAgent(ctx)
	if !c.usesAgent && !isConnected(s.report) && (n.hasState(joinFile) || !n.hasState(formerFile)) {
		n.printf("this node does not use the witness's vote")
		if dryRun {
			return nil
		}
		return n.removeState(joinFile, undoFile, leaveFile, formerFile)
	}
	if err := n.checkLeave(ctx, c); err != nil {
		return fmt.Errorf("this node cannot leave, and nothing was changed: %w", err)
	}
	if dryRun {
		n.printDryRun(c, next)
		return nil
	}
	if err := n.switchFromAgent(ctx, c, next); err != nil {
		return err
	}
	if len(c.Nodes) == 1 {
		n.printf("next: witnessctl cluster remove NAME")
		return nil
	}
	n.printf("next: run this command on the other node at once, if you have not yet; then witnessctl cluster remove NAME")
	return nil
}

func (n *node) planLeave() (c conf, next corosync.File, err error) {
	if c, err = n.loadConf(); err != nil || !c.usesAgent {
		return c, c.file, err
	}
	var former corosync.File
	if n.hasState(formerFile) && len(c.Nodes) > 1 { // with any device, a single node's quorum would depend on it
		if former, err = corosync.Load(n.statePath(formerFile)); err != nil {
			return c, next, err
		}
	}
	next, err = c.file.RestoreDevice(former)
	return c, next, err
}

func (n *node) checkLeave(ctx context.Context, c conf) error {
	if len(c.Nodes) == 1 && cmp.Or(c.file.Get("quorum.expected_votes_tracking"), "0") != "0" {
		return errors.New("with quorum.expected_votes_tracking, the only node would lose quorum; remove that and " +
			"restart corosync")
	}
	return n.checkWhole(ctx, c)
}

func (n *node) switchFromAgent(ctx context.Context, c conf, next corosync.File) error {
	restored, err := next.Settings()
	if err != nil {
		return err
	}
	if err := n.takeSnapshot(ctx); err != nil {
		return err
	}
	defer func() { n.found = nil }()
	twoNode := next.Get("quorum.two_node") == "1"
	if err = n.removeDevice(ctx, c, next); err == nil && restored.Device == nil {
		err = waitUntil(ctx, stepTimeout, func() error { return n.checkNoDevice(ctx, twoNode) })
	}
	if undo := context.WithoutCancel(ctx); err != nil && n.canUndoLeave(undo, restored) {
		return explainRollback(err, errors.Join(n.restoreDevice(undo), n.restoreFiles(n.listStatePaths()...)))
	}
	if err == nil && restored.Device != nil {
		if err = n.requestFormerDevice(ctx); err == nil {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%w\nThis node no longer uses the witness, and going back could cost quorum or let two "+
			"servers vote. Fix the cause, then repeat this command", err)
	}
	if twoNode {
		n.printf("left: this node is quorate, and uses two_node again")
	} else {
		n.printf("left: this node is quorate, and has no quorum device")
	}
	return n.removeState(formerFile)
}

// removeDevice stops corosync-qdevice and installs the file.
func (n *node) removeDevice(ctx context.Context, c conf, next corosync.File) error {
	if err := errors.Join(n.removeState(joinFile, undoFile, leaveFile), n.saveFormer(c)); err != nil {
		return err
	}
	if len(c.Nodes) == 1 && c.usesAgent {
		c.beforeEdit = func() error { return n.lowerQuorum(ctx, c) }
		if err := n.installConf(ctx, c, next); err != nil {
			return err
		}
		return n.controlUnit(ctx, qdeviceUnit, "disable", "stop")
	}
	if err := n.checkIndependent(ctx, c); err != nil {
		return err
	}
	if err := n.controlUnit(ctx, qdeviceUnit, "disable", "stop"); err != nil {
		return err
	}
	return n.installConf(ctx, c, next)
}

// lowerQuorum turns the device of a single node off in the running corosync. A plain reload would interrupt quorum,
// because corosync drops the device's vote before it lowers the threshold. With two_node, which the next reload removes
// again, it does both at once. corosync-qdevice then exits, so undoing this would interrupt quorum too.
func (n *node) lowerQuorum(ctx context.Context, c conf) error {
	n.found.needsReload = true
	if _, err := n.run(ctx, "corosync-cmapctl", "-s", "quorum.two_node", "u8", "1"); err != nil {
		return err
	}
	// Deleting the key has no effect.
	if _, err := n.run(ctx, "corosync-cmapctl", "-s", "quorum.device.model", "str", ""); err != nil {
		return err
	}
	return waitUntil(ctx, stepTimeout, func() error { return n.checkIndependent(ctx, c) })
}

// checkIndependent verifies that the nodes' own votes reach corosync's current quorum.
func (n *node) checkIndependent(ctx context.Context, c conf) error {
	status, err := n.readQuorum(ctx)
	return cmp.Or(err, checkOwnVotes(c, status))
}

func (n *node) checkNoDevice(ctx context.Context, twoNode bool) error {
	status, err := n.readQuorum(ctx)
	if err == nil && (!status.Has("Quorate") || status.HasDeviceVote() || status.Has("2Node") != twoNode) {
		return fmt.Errorf("corosync has not applied the file (flags %v); see journalctl -u corosync", status.Flags)
	}
	return err
}

// requestFormerDevice delays the start of the former device while the partner uses the witness. In a split, two
// servers would each give one node a vote.
func (n *node) requestFormerDevice(ctx context.Context) error {
	if s, _ := n.askWitness(ctx); s.answer.GetPartnerReport() == nil {
		n.printf("warning: the witness has no report from the other node. If that still uses the witness, a split can " +
			"leave both nodes quorate")
		return n.startFormerDevice(ctx)
	}
	if err := n.saveState(leaveFile, ""); err != nil {
		return err
	}
	if err := n.finishLeave(ctx, partnerTimeout); !errors.Is(err, errPartnerPending) {
		return err
	}
	n.printf("corosync-qdevice: stopped; the agent starts it with the former server when the other node has left")
	return nil
}

// finishLeave starts the former device, if the partner leaves within the given time.
func (n *node) finishLeave(ctx context.Context, wait time.Duration) error {
	err := waitUntil(ctx, wait, func() error {
		s, err := n.askAgent(ctx)
		if err != nil {
			return err
		}
		removed := s.answer == nil
		partner := s.answer.GetPartnerReport()
		if s.witnessAnswers && (removed || (partner.GetUnused() && !isConnected(partner))) {
			return nil
		}
		return errPartnerPending
	})
	if err != nil {
		return err
	}
	c, err := n.loadConf()
	if err != nil {
		return err
	}
	// corosync-qdevice's unit would start corosync, which an administrator may have stopped since the request.
	if err := n.checkWhole(ctx, c); err != nil {
		return err
	}
	return n.startFormerDevice(ctx)
}

// checkWhole verifies that corosync runs, with all nodes in one quorate ring.
func (n *node) checkWhole(ctx context.Context, c conf) error {
	status, err := n.readQuorum(ctx)
	if err != nil {
		return err
	}
	return checkRing(c, status)
}

func (n *node) startFormerDevice(ctx context.Context) error {
	if err := n.startQdevice(ctx, "start"); err != nil {
		return err
	}
	// If the former server is gone, the agent must not keep starting a device that an administrator removes.
	if err := n.removeState(leaveFile); err != nil {
		return err
	}
	if err := waitUntil(ctx, stepTimeout, func() error { return n.checkDeviceVote(ctx) }); err != nil {
		return err
	}
	n.printf("left: this node counts the vote of its former quorum device")
	return n.removeState(formerFile)
}
