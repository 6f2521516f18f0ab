package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
)

// Examine returns doctor's findings about the cluster node, if the configuration has one. It changes nothing.
func Examine(ctx context.Context, c config.Config) []doctor.Finding {
	if c.Cluster == nil {
		return nil
	}
	return newNode(c, func(string) {}).examine(ctx)
}

func (n *node) examine(ctx context.Context) (found []doctor.Finding) {
	add := func(check string, severity doctor.Result, err error, good string) {
		f := doctor.Finding{Check: check, Result: doctor.Good, Detail: good}
		if err != nil {
			f.Result, f.Detail = severity, strings.ReplaceAll(err.Error(), "\n", "; ")
		}
		found = append(found, f)
	}
	c, err := n.loadConf()
	if err != nil {
		add("corosync.conf", doctor.Bad, err, "")
		return found
	}
	add("corosync.conf", doctor.Bad, errors.Join(checkConf(c), n.checkHost()), "two nodes of one vote each")
	add("corosync", doctor.Weak, n.checkRunning(ctx, c), "both nodes are in the ring")
	refusal, warning := n.checkSBD(ctx, c)
	if refusal != nil {
		add("SBD", doctor.Bad, refusal, "")
	} else {
		add("SBD", doctor.Weak, warning, "no SBD with too short a watchdog timeout")
	}
	add("dependent settings", doctor.Weak, n.checkDependents(ctx, c, chooseTimeout(c, false)),
		"no conflict with heuristics, Proxmox's watchdog or a running Pacemaker")
	s, err := n.askWitness(ctx)
	add("cluster", doctor.Bad, err, "the witness knows this host as a node of "+s.answer.GetName())
	if advice := n.advisePCS(s.answer.GetName()); advice != "" {
		add("pcs", doctor.Good, nil, advice)
	}
	if !c.usesAgent {
		add("vote", doctor.Weak, n.explainUnused(), "")
		return found
	}
	add("vote", doctor.Bad, n.checkVote(ctx), "this node has the witness's vote")
	add("boot", doctor.Weak, n.checkEnabled(ctx), "the agent is enabled, and so is corosync-qdevice if corosync is")
	for _, w := range s.report.GetWarnings() {
		found = append(found, doctor.Finding{Check: "agent", Result: doctor.Weak, Detail: w.GetText(), Do: w.GetRemedy()})
	}
	return found
}

// checkRunning returns the problems of the running corosync.
func (n *node) checkRunning(ctx context.Context, c conf) error {
	status, err := n.readQuorum(ctx)
	if err != nil {
		return err
	}
	return errors.Join(checkRing(c, status), checkOptions(c, status), n.checkVersions(ctx, c))
}

func (n *node) explainUnused() error {
	switch {
	case n.hasState(joinFile):
		return errors.New("the join is unfinished; enroll the other node, or see journalctl -u " + agentUnit)
	case n.hasState(leaveFile):
		return errors.New("the former quorum device does not vote yet; run witness-agent cluster leave on both nodes")
	}
	return errors.New("corosync does not use the witness; run witness-agent cluster join on both nodes")
}

func (n *node) checkEnabled(ctx context.Context) error {
	units := []string{agentUnit}
	if !n.isCorosyncDisabled(ctx) {
		units = append(units, qdeviceUnit)
	}
	for _, unit := range units {
		if err := n.controlUnit(ctx, unit, "is-enabled"); err != nil {
			return fmt.Errorf("this node may have no vote after a reboot (%w); run systemctl enable %s", err, unit)
		}
	}
	return nil
}
