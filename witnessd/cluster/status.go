package cluster

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// State summarizes where a cluster's vote is.
type State int

// The states.
const (
	StateUnknown  State = iota + 1 // a node that may have the vote does not report
	StateForming                   // the nodes have never reported the same ring
	StateWhole                     // both nodes are in one ring
	StateDeciding                  // a node is alone and waits for the vote
	StateOneNode                   // one node has the vote
	StateNoVote                    // no node has it
)

// Status describes a cluster for operators.
type Status struct {
	State State
	// Ready means that both nodes have just confirmed the vote, so either would keep quorum without the other.
	Ready    bool
	Nodes    [2]NodeStatus
	Warnings []Warning
}

// NodeStatus describes one node.
type NodeStatus struct {
	Report    Report // zero if the node has not reported to this leader
	Age       time.Duration
	Reporting bool
	Why       *pair.Refusal // why the witness does not grant the vote now; nil if it does
}

// Warning is a problem that a running cluster would otherwise hide.
type Warning struct {
	Code         string
	Host         pair.HostID // empty: the whole cluster
	Text, Remedy string
	NotReady     bool
}

// Status describes the cluster as of now.
func (w *Watch) Status(r Record, now pair.Instant) Status {
	m := w.at(r, now)
	s := Status{State: m.summarizeState(), Warnings: m.listWarnings()}
	s.Ready = m.isWhole() && !w.moving && m.countsVote(0) && m.countsVote(1)
	for i, n := range w.nodes {
		s.Nodes[i] = NodeStatus{Report: n.report, Reporting: m.isReporting(i), Why: m.explainVote(i)}
		if n.report.Host != "" {
			s.Nodes[i].Age = now.Sub(n.report.Receipt)
		}
	}
	for _, warning := range s.Warnings {
		s.Ready = s.Ready && !warning.NotReady
	}
	return s
}

// countsVote reports whether corosync on a node is known to count the vote.
func (m *moment) countsVote(i int) bool {
	return m.isFresh(i) && m.isUp(i) && m.reportOf(i).Vote == vote.Yes && m.reportOf(i).Confirmed
}

func (m *moment) summarizeState() State {
	switch winner, _ := m.chooseWinner(); {
	case m.Epoch == 0:
		return StateForming
	case winner >= 0 && m.countsVote(winner):
		return StateOneNode
	case winner >= 0 && (!m.isFresh(winner) || (m.isHolder(1-winner) && m.inGrace(1-winner))):
		return StateUnknown
	case winner >= 0 && m.Verified:
		return StateDeciding
	case m.isJoined(0) || m.isJoined(1):
		return StateWhole
	case m.inGrace(0) || m.inGrace(1), !m.isUp(0) && !m.isUp(1) && (!m.isReporting(0) || !m.isReporting(1)):
		return StateUnknown
	}
	return StateNoVote
}

func (m *moment) explainVote(i int) *pair.Refusal {
	if _, reason := m.chooseVote(i); reason != pair.ReasonNone {
		return m.explainReason(i, reason)
	}
	return nil
}

func (m *moment) explainReason(i int, reason pair.Reason) *pair.Refusal {
	host := m.hostOf(i)
	partner := m.hostOf(1 - i)
	rep := m.reportOf(i)
	force := fmt.Sprintf("let the nodes rejoin; if %s is off, run: witnessctl cluster force %s --host-off %[1]s",
		partner, m.Name)
	switch {
	case host == "", partner == "" && reason == ReasonUnverified:
		return refuse(pair.ReasonForming, "enroll the second node", "cluster %s has only one node", m.Name)
	case reason == pair.ReasonHostSilent:
		return refuse(reason, "check the host and its witness-agent service", "%s is not reporting", host)
	case reason == ReasonClientDown && rep.Client == vote.ClientStalled:
		return refuse(reason, "check whether it or corosync hangs", "corosync-qdevice on %s is not responding", host)
	case reason == ReasonClientDown && rep.Unused:
		return refuse(reason, "run witness-agent cluster join on both nodes; or, once both have left, witnessctl cluster "+
			"remove "+m.Name, "corosync.conf on %s does not use the witness", host)
	case reason == ReasonClientDown:
		return refuse(reason, "start corosync-qdevice there", "corosync-qdevice on %s is not connected to its agent", host)
	case reason == pair.ReasonHostConflict:
		return refuse(reason, force, "%s has node id %d instead of %d", host, rep.NodeID, m.Nodes[i].ID)
	case reason == ReasonMinority:
		return refuse(reason, "start more nodes", "the ring of %s has %d of %d nodes", host, len(rep.Members), rep.Configured)
	case reason == ReasonRingBehind:
		return refuse(reason, force, "ring %s of %s is older than a recorded one, as after a reinstall", rep.Ring, host)
	case reason == ReasonUnverified && m.isJoined(i), reason == ReasonVoteHeld && m.isJoined(i):
		return refuse(reason, "check witness-agent and corosync-qdevice there", "%s has not confirmed ring %s",
			partner, rep.Ring)
	case reason == ReasonUnverified:
		return refuse(reason, force, "the witness does not know which node had the vote last")
	case reason == ReasonVoteHeld && m.isCandidate(1-i), reason == ReasonOutranked:
		return refuse(reason, "restore the network between the nodes", "the nodes are split, and %s has the vote", partner)
	case reason == ReasonVoteHeld:
		return refuse(reason, force, "%s had the vote alone and may still use it; handover is manual", partner)
	case reason == pair.ReasonLeaseOutstanding:
		at, _ := m.freeAt(i)
		return refuse(reason, "", "%s gets the vote within %s, when the previous one has expired", host,
			max(0, at.Sub(m.now)).Round(100*time.Millisecond))
	}
	return refuse(reason, "", "a change of membership is being decided")
}

// slowTimeout is the timeout above which a decision takes noticeably longer than corosync's own.
const slowTimeout = vote.Timeout(5 * time.Second)

// hasShorterTimeout reports whether corosync on a node may stop waiting before its partner's lease ends. Its agent
// checks sync_timeout only against the node's own timeout.
func (m *moment) hasShorterTimeout(i int) bool {
	return m.Holder == "" && m.isUp(i) && m.reportOf(i).Timeout < m.Timeout
}

func (m *moment) explainShorterTimeout(i int) string {
	return fmt.Sprintf("quorum.device.timeout is %s on %s, but the cluster uses %s, so %[2]s may lose quorum while it "+
		"waits for the vote", m.reportOf(i).Timeout, m.hostOf(i), m.Timeout)
}

func (m *moment) listWarnings() (list []Warning) {
	for i, n := range m.Nodes {
		if !m.isUp(i) {
			why := m.explainReason(i, m.checkNode(i))
			list = append(list, Warning{"cluster_node_down", n.Host, why.Detail, why.Do, true})
		}
		if m.now < m.watch.nodes[i].copyUntil {
			list = append(list, Warning{"duplicate_host", n.Host, fmt.Sprintf("a second machine reports as %s", n.Host),
				"stop the copy; after a quick reboot this clears by itself", true})
		}
		if m.hasShorterTimeout(i) {
			list = append(list, Warning{"timeout_differs", n.Host, m.explainShorterTimeout(i),
				"use the same corosync.conf on both nodes, and restart corosync-qdevice", true})
		}
		if size := m.reportOf(i).Configured; m.isUp(i) && size != 2 {
			list = append(list, Warning{"cluster_size", n.Host, fmt.Sprintf("corosync.conf lists %d nodes, not two", size),
				"return to two nodes, or remove the quorum device with witness-agent cluster leave", true})
		}
	}
	if a, b := m.reportOf(0), m.reportOf(1); m.isUp(0) && m.isUp(1) {
		if a.ClusterName != b.ClusterName || a.NodeID == b.NodeID {
			list = append(list, Warning{"cluster_mismatch", "", fmt.Sprintf("%s is node %d of %q, and %s is node %d of %q",
				a.Host, a.NodeID, a.ClusterName, b.Host, b.NodeID, b.ClusterName), "enroll the two nodes of one cluster", true})
		}
		if a.Preferred != b.Preferred {
			list = append(list, Warning{"tie_breaker_differs", "", "the tie breakers differ, so the lower node id wins",
				"use the same corosync.conf on both nodes, and restart corosync-qdevice", false})
		}
	}
	if m.Timeout > slowTimeout {
		list = append(list, Warning{"cluster_slow", "", fmt.Sprintf("with a timeout of %s, deciding on a lost node takes %s",
			m.Timeout, m.Timeout.Lease()), "set quorum.device.timeout to 3000, and restart corosync-qdevice", false})
	}
	return list
}
