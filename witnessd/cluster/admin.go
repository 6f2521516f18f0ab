package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Request is an operator's request: AddNode, Set, Force or Remove. The caller has validated names and labels.
type Request interface {
	planCommand(*moment) (*Command, *pair.Refusal)
}

// New returns the record of a cluster that does not exist yet. Its first request is an AddNode.
func New(id pair.ID, name string, labels []string) Record {
	return Record{ID: id, Name: name, Labels: labels, Timeout: vote.DefaultTimeout}
}

// HandleRequest returns the command to propose for a request, or nil if the request changes nothing.
func (w *Watch) HandleRequest(r Record, q Request, by, reason string, now pair.Instant) (*Command, *pair.Refusal) {
	if w.pending {
		return nil, refuse(pair.ReasonChangeUndecided, "try again", "another change of cluster %s is in progress", r.Name)
	}
	c, refusal := q.planCommand(w.at(r, now))
	if c == nil {
		return nil, refusal
	}
	c.By = by
	if reason != "" {
		c.Cause += ": " + reason
	}
	return w.propose(r, *c), nil
}

// AddNode makes a host a node of the cluster. The caller ensures that it is in no other cluster.
type AddNode struct{ Host pair.HostID }

func (q AddNode) planCommand(m *moment) (*Command, *pair.Refusal) {
	free := slices.Index(m.Nodes[:], Node{})
	switch {
	case m.Index(q.Host) >= 0:
		return nil, nil
	case free < 0:
		return nil, refuse(pair.ReasonBadSpec, "give a replacement the name of the host that it replaces",
			"cluster %s already has two nodes, %s and %s", m.Name, m.hostOf(0), m.hostOf(1))
	}
	next := m.Record
	next.Nodes[free].Host = q.Host
	return &Command{Next: next, Kind: FactNodeAdded, Host: q.Host, Cause: string(q.Host) + " was added"}, nil
}

// Set changes the settings that are not nil.
type Set struct {
	Handover *Handover
	Labels   *[]string
}

func (q Set) planCommand(m *moment) (*Command, *pair.Refusal) {
	next := m.Record
	changes := []string(nil)
	if q.Handover != nil && *q.Handover != m.Handover {
		if *q.Handover == HandoverAuto && m.Holder != "" { // C4
			return nil, refuse(ReasonVoteHeld, "change the policy when both nodes are back",
				"%s has the vote of cluster %s without a time limit", m.Holder, m.Name)
		}
		next.Handover = *q.Handover
		changes = append(changes, "handover is "+next.Handover.String())
	}
	if q.Labels != nil && !slices.Equal(*q.Labels, m.Labels) {
		next.Labels = *q.Labels
		changes = append(changes, "labels are "+cmp.Or(strings.Join(next.Labels, ","), "removed"))
	}
	if changes == nil {
		return nil, nil
	}
	return &Command{Next: next, Kind: FactChanged, Cause: strings.Join(changes, "; ")}, nil
}

// Force gives the vote to the partner of a host that the operator states to be off (rule R14).
type Force struct {
	HostOff pair.HostID
	Epoch   protocol.Epoch // the epoch that the operator saw
}

func (q Force) planCommand(m *moment) (*Command, *pair.Refusal) {
	off := m.Index(q.HostOff)
	if off < 0 {
		return nil, refuse(pair.ReasonHostOffUnconfirmed, "name the node that is off with --host-off",
			"cluster %s has no node %q", m.Name, q.HostOff)
	}
	i := 1 - off
	rep := m.reportOf(i)
	other := m.reportOf(off)
	switch reason := m.checkNode(i); {
	case q.Epoch != m.Epoch:
		return nil, refuse(pair.ReasonStaleEpoch, "check the cluster again", "the vote has moved: the epoch is %d, not %d",
			m.Epoch, q.Epoch)
	case m.inGrace(off):
		return nil, refuse(pair.ReasonGrace, "try again in a few seconds", "the leader is new, and %s may still report",
			q.HostOff)
	case m.isJoined(i), m.isReporting(off) && (other.Client != vote.ClientDown || !other.Confirmed):
		return nil, refuse(pair.ReasonHostOffUnconfirmed, "power it off, or stop its resources and corosync",
			"%s is still running", q.HostOff)
	case !m.isUp(i), reason == ReasonMinority:
		return nil, m.explainReason(i, reason)
	case m.holdsVote(i) && reason == pair.ReasonNone:
		return nil, nil
	}
	next := m.withHolder(rep.Host, rep.Incarnation, rep.Ring)
	next.Nodes[i].ID = rep.NodeID
	next.JointRing = min(m.JointRing, rep.Ring.Number-1)
	if rep.Permanent {
		next.Handover = HandoverManual // as in planHolder
	}
	return &Command{Next: next, Kind: FactForced, Host: rep.Host,
		Cause: fmt.Sprintf("the vote was forced to %s; %s was stated to be off", rep.Host, q.HostOff)}, nil
}

// Remove deletes the cluster.
type Remove struct {
	// Force also removes a cluster that may still use the vote.
	Force bool
}

func (q Remove) planCommand(m *moment) (*Command, *pair.Refusal) {
	const do = "run witness-agent cluster leave on both nodes first, or add --force"
	for i, n := range m.Nodes {
		switch {
		case q.Force:
		case m.isReporting(i) && m.reportOf(i).Client != vote.ClientDown:
			return nil, refuse(ReasonVoteHeld, do, "corosync-qdevice on %s still uses the witness", n.Host)
		case m.isHolder(i), m.Epoch > 0 && m.inGrace(i):
			return nil, refuse(ReasonVoteHeld, do, "%s may still depend on the vote", n.Host)
		}
	}
	next := m.Record
	next.Removed = true
	return &Command{Next: next, Kind: FactRemoved, Cause: "the cluster was removed"}, nil
}
