package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// snapshot is what a join or a leave has found, and restores if it fails.
type snapshot struct {
	conf           conf
	agent, qdevice unitState
	agentServed    bool              // the agent ran with a cluster section
	files          map[string]string // by path; a missing file has no entry

	// What has happened since:
	installed        string // the corosync.conf that this process has had corosync load
	qdeviceRestarted bool
	partnerReady     bool // the partner was ready to switch too
	needsReload      bool // the running corosync has settings that are not in the file
}

type unitState struct{ active, enabled bool }

func (n *node) readUnit(ctx context.Context, unit string) unitState {
	return unitState{n.queryUnit(ctx, unit, "is-active") == "active", n.queryUnit(ctx, unit, "is-enabled") == "enabled"}
}

func (n *node) listStatePaths() []string {
	return []string{n.statePath(joinFile), n.statePath(undoFile), n.statePath(leaveFile), n.statePath(formerFile)}
}

func (n *node) takeSnapshot(ctx context.Context) error {
	c, err := n.loadConf()
	if err != nil {
		return err
	}
	_, unreachable := n.askAgent(ctx)
	s := &snapshot{
		conf: c, agent: n.readUnit(ctx, agentUnit), qdevice: n.readUnit(ctx, qdeviceUnit),
		agentServed: unreachable == nil, files: map[string]string{},
	}
	for _, path := range append(n.listStatePaths(), n.config.File) {
		if raw, err := filesys.Read(path); err == nil {
			s.files[path] = string(raw)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	n.found = s
	return nil
}

// undoRecord is what followRollback needs. It is on disk, because the process that has switched the node may be gone
// when the partner gives up.
type undoRecord struct {
	Before         []byte `json:"before"` // corosync.conf, which need not be UTF-8
	After          []byte `json:"after"`
	QdeviceActive  bool   `json:"qdevice_active"`
	QdeviceEnabled bool   `json:"qdevice_enabled"`
}

// saveUndo records the node's state before the first attempt to switch it.
func (n *node) saveUndo(ctx context.Context, c conf, next corosync.File) error {
	if n.hasState(undoFile) {
		return nil
	}
	qdevice := n.readUnit(ctx, qdeviceUnit)
	raw, err := json.Marshal(undoRecord{[]byte(c.file.String()), []byte(next.String()), qdevice.active, qdevice.enabled})
	if err != nil {
		return err
	}
	return n.saveState(undoFile, string(raw))
}

// loadUndo returns a snapshot that undoes every step, because it is unknown how far the switch or its rollback got.
func (n *node) loadUndo() (*snapshot, error) {
	var r undoRecord
	raw, err := filesys.Read(n.statePath(undoFile))
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	before, invalid := corosync.Parse(string(r.Before))
	if err := errors.Join(err, invalid); err != nil {
		return nil, fmt.Errorf("read %s: %w; run witness-agent cluster leave", n.statePath(undoFile), err)
	}
	return &snapshot{
		conf: conf{file: before}, qdevice: unitState{r.QdeviceActive, r.QdeviceEnabled},
		installed: string(r.After), qdeviceRestarted: true, needsReload: true,
	}, nil
}

func (n *node) restoreFiles(paths ...string) (err error) {
	for _, path := range paths {
		before, existed := n.found.files[path]
		switch now, unreadable := filesys.Read(path); {
		case !existed:
			err = errors.Join(err, filesys.Remove(path))
		case unreadable != nil:
			err = errors.Join(err, filesys.Replace(path, []byte(before), true))
		case string(now) != before:
			err = errors.Join(err, replaceFile(path, string(now), before))
		}
	}
	return errors.Join(err, filesys.SyncDir(n.config.StateDir))
}

// restoreUnit returns a unit to a state. restart means that its process has read settings which no longer apply.
func (n *node) restoreUnit(ctx context.Context, unit string, want unitState, restart bool) (err error) {
	now := n.readUnit(ctx, unit)
	if !want.active {
		err = n.controlUnit(ctx, unit, "stop") // also ends systemd's attempts to start it
	} else if restart || !now.active {
		err = n.controlUnit(ctx, unit, "restart")
	}
	switch {
	case want.enabled == now.enabled:
		return err
	case want.enabled:
		return errors.Join(err, n.controlUnit(ctx, unit, "enable"))
	}
	return errors.Join(err, n.controlUnit(ctx, unit, "disable"))
}

// restoreDevice restores corosync.conf and corosync-qdevice. It keeps edits that others have made meanwhile.
func (n *node) restoreDevice(ctx context.Context) error {
	s := n.found
	c, err := n.loadConf()
	if err != nil {
		return err
	}
	if next := s.conf.file; c.file.String() != next.String() || s.needsReload {
		if c.file.String() != s.installed {
			next, err = c.file.RestoreDevice(next)
		} else if c.shared {
			next, err = next.Supersede(c.file)
		}
		// In a split, two_node or another server could make both nodes quorate. The witness's vote cannot.
		if err == nil && !s.conf.usesAgent {
			err = n.checkWhole(ctx, c)
		}
		if err != nil {
			return err
		}
		err = n.installConf(ctx, c, next)
	}
	return errors.Join(err, n.restoreUnit(ctx, qdeviceUnit, s.qdevice, s.qdeviceRestarted))
}

// restoreAgent restores the agent's configuration and unit. A new certificate stays, because its token is used up.
func (n *node) restoreAgent(ctx context.Context) error {
	now, _ := filesys.Read(n.config.File)
	restart := !n.found.agentServed && string(now) != n.found.files[n.config.File]
	return errors.Join(n.restoreFiles(append(n.listStatePaths(), n.config.File)...),
		n.restoreUnit(ctx, agentUnit, n.found.agent, restart))
}

// canUndoJoin is false in a split, and if the partner may have finished and would therefore stay with the witness.
func (n *node) canUndoJoin(ctx context.Context) bool {
	s, _ := n.askAgent(ctx)
	partner := s.answer.GetPartnerReport()
	unfinished := !isConnected(s.report) || (s.witnessAnswers && partner != nil && !isConnected(partner))
	return ctx.Err() == nil && unfinished && n.checkWhole(ctx, n.found.conf) == nil
}

// undoJoin withdraws the request and restores the node. The partner's agent then does the same, in followRollback.
func (n *node) undoJoin(ctx context.Context) error {
	if err := n.restoreFiles(n.statePath(joinFile)); err != nil {
		return err
	}
	// A partner that has just seen the request may be about to edit a shared file.
	if err := clock.Sleep(ctx, partnerTimeout); err != nil {
		return err
	}
	// The former server must not vote for this node while the witness may vote for the partner; see requestFormerDevice.
	former := n.found.qdevice
	risk := "a split may leave both nodes quorate"
	if former.active && n.found.qdeviceRestarted && !n.found.conf.usesAgent {
		n.found.qdevice = unitState{}
		risk = "corosync-qdevice stays off here"
	}
	if err := n.restoreDevice(ctx); err != nil {
		return err
	}
	// The agent must report until the partner has noticed.
	err := waitUntil(ctx, stepTimeout, func() error {
		s, err := n.askWitness(ctx)
		switch p := s.answer.GetPartnerReport(); {
		case err != nil || n.found.conf.usesAgent:
		case p == nil && n.found.partnerReady:
			return errors.New("the other node may use the witness until its agent reports again")
		case p != nil && (!p.GetUnused() || isConnected(p)):
			return errors.New("the other node uses the witness and this one does not")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w, so %s", err, risk)
	}
	if n.found.qdevice != former {
		if err := n.restoreUnit(ctx, qdeviceUnit, former, false); err != nil {
			return err
		}
	}
	return n.restoreAgent(ctx)
}

// hasPartnerWithdrawn reports whether the partner neither uses the witness nor intends to.
func (n *node) hasPartnerWithdrawn(ctx context.Context) bool {
	s, _ := n.askWitness(ctx)
	partner := s.answer.GetPartnerReport()
	return partner.GetUnused() && partner.GetJoinRequest() == "" && !isConnected(partner)
}

// followRollback undoes this node's switch if the partner has undone its own. The request stays.
func (n *node) followRollback(ctx context.Context) error {
	if !n.hasState(undoFile) || !n.hasPartnerWithdrawn(ctx) {
		return nil
	}
	c, err := n.loadConf()
	if err != nil {
		return err
	}
	if err := n.checkWhole(ctx, c); err != nil {
		return err
	}
	n.found, err = n.loadUndo()
	if err != nil {
		return err
	}
	if !c.usesAgent {
		n.found.conf = c // the record may contain the partner's edit of a shared file, which the partner has undone
	}
	n.switched = false
	if err := n.restoreDevice(ctx); err != nil {
		return err
	}
	n.printf("the other node's join has failed, so this node has its former quorum settings again")
	return n.removeState(undoFile)
}

// canUndoLeave is false once a single node has given up the vote, or the partner may have started its former device.
func (n *node) canUndoLeave(ctx context.Context, restored corosync.Settings) bool {
	s, _ := n.askAgent(ctx)
	switch c := n.found.conf; {
	case len(c.Nodes) == 1:
		status, err := n.readQuorum(ctx)
		return err == nil && checkOwnVotes(c, status) != nil
	case n.found.installed == "" || !c.usesAgent: // this command has not edited the file
		return true
	}
	return restored.Device == nil || (s.witnessAnswers && isConnected(s.answer.GetPartnerReport()))
}

// explainRollback adds the result of a rollback to the failure that has caused it.
func explainRollback(cause, rollback error) error {
	if rollback != nil {
		return fmt.Errorf("%w\nThe rollback is incomplete: %w\nFix the cause, then repeat this command, or run "+
			"witness-agent cluster leave on both nodes", cause, rollback)
	}
	return fmt.Errorf("%w\nThis node's settings are as they were. Fix the cause, then repeat this command", cause)
}
