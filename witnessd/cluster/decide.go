package cluster

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Decision is what the leader must do for a cluster.
type Decision struct {
	Command *Command      // to be proposed; nil: none
	Nudge   []pair.HostID // hosts for which a heartbeat now would bring news
	Due     pair.Instant  // when to decide again; 0: with the next report
}

// Decide returns what follows from the reports so far.
func (w *Watch) Decide(r Record, now pair.Instant) (d Decision) {
	if w.pending {
		return d
	}
	m := w.at(r, now)
	for _, plan := range [...]func() *Command{m.planTimeout, m.planJoin, m.planHolder, m.planNoVote} {
		if c := plan(); c != nil {
			return Decision{Command: w.propose(r, *c)}
		}
	}
	for i := range w.nodes {
		if a := m.buildAnswer(i); m.isReporting(i) && a != w.nodes[i].notified {
			w.nodes[i].notified = a
			d.Nudge = append(d.Nudge, m.hostOf(i))
		}
	}
	if winner, _ := m.chooseWinner(); winner >= 0 {
		if at, ok := m.freeAt(winner); ok && at > now {
			d.Due = at
		}
	}
	return d
}

// Answer answers a host's heartbeat, and records the lease that this grants. The reason is empty for a Yes.
func (w *Watch) Answer(r Record, host pair.HostID, incarnation string, now pair.Instant) (vote.Answer, pair.Reason) {
	i := r.Index(host)
	switch {
	case i < 0 || w.nodes[i].report.Host == "":
		return vote.Answer{}, ReasonClientDown
	case w.nodes[i].report.Incarnation != incarnation:
		return vote.Answer{}, pair.ReasonDuplicateHost
	}
	m := w.at(r, now)
	n := &w.nodes[i]
	a := m.buildAnswer(i)
	_, reason := m.chooseVote(i)
	n.notified = a
	if a.Vote == vote.Yes || a.Vote == vote.Wait {
		n.grants++
		w.extendLease(i, now, r.Timeout, a.Vote == vote.Yes && r.isHolder(i))
	}
	return a, reason
}

func (m *moment) buildAnswer(i int) vote.Answer {
	a := vote.Answer{Revision: uint64(m.Revision), Ring: m.reportOf(i).Ring, Timeout: m.Timeout}
	a.Vote, _ = m.chooseVote(i)
	a.Permanent = a.Vote == vote.Yes && m.isHolder(i) && m.Handover == HandoverManual
	if a.Vote == vote.No {
		a.Release = m.releaseOf(i)
	}
	return a
}

// planTimeout records a longer timeout at once, and a shorter one only while no node has the vote alone (rule R12).
func (m *moment) planTimeout() *Command {
	next := m.Record
	next.Timeout = max(m.reportOf(0).Timeout, m.reportOf(1).Timeout)
	if next.Timeout > m.Timeout || (next.Timeout < m.Timeout && m.isWhole() && m.isCurrent(0) && m.isCurrent(1)) {
		return &Command{Next: next}
	}
	return nil
}

func (m *moment) isWhole() bool { return m.Verified && m.Holder == "" && m.agreeOnRing() }

// planJoin records a ring of both nodes. Only the holder's own report ends its hold before the vote is free (rule C2).
func (m *moment) planJoin() *Command {
	for i := range m.Nodes {
		next := m.withHolder("", "", vote.Ring{})
		next.JointRing = m.reportOf(i).Ring.Number
		switch {
		case !m.isCurrent(i), m.Holder != "" && !m.isFree(i):
			continue
		case m.agreeOnRing() && m.isCurrent(1-i):
			next.Nodes[0].ID, next.Nodes[1].ID = m.reportOf(0).NodeID, m.reportOf(1).NodeID
		case !m.Verified, !m.isJoined(i), next.JointRing <= max(m.JointRing, m.Ring.Number):
			continue
		}
		if next.Epoch != m.Epoch || m.Stranded {
			return &Command{Next: next, Kind: FactWhole, Cause: "both nodes are in ring " + m.reportOf(i).Ring.String()}
		}
		if next.JointRing != m.JointRing || next.Nodes != m.Nodes {
			return &Command{Next: next}
		}
	}
	return nil
}

// planHolder records the vote for a node that is alone, and each new ring of that node (rule C1).
func (m *moment) planHolder() *Command {
	i, why := m.chooseWinner()
	if i < 0 || !m.isFresh(i) || !m.isCurrent(i) || !m.isFree(i) {
		return nil
	}
	rep := m.reportOf(i)
	next := m.withHolder(rep.Host, rep.Incarnation, rep.Ring)
	if !m.Verified && rep.Permanent {
		next.Handover = HandoverManual // the policy was changed after the backup
	}
	if m.isHolder(i) {
		why = "it had the vote"
	}
	switch {
	case next.Epoch != m.Epoch || m.Stranded:
		return &Command{Next: next, Kind: FactVoteMoved, Host: rep.Host,
			Cause: fmt.Sprintf("%s has the vote alone in ring %s, because %s", rep.Host, rep.Ring, why)}
	case next.Ring != m.Ring:
		return &Command{Next: next}
	}
	return nil
}

// planNoVote records, once, that a running node needs an operator to get the vote.
func (m *moment) planNoVote() *Command {
	winner, _ := m.chooseWinner()
	served := winner >= 0 && (m.Verified || m.isReporting(1-winner) || m.reportOf(winner).Vote == vote.Yes)
	if served || m.Stranded || m.Epoch == 0 {
		return nil
	}
	for i := range m.Nodes {
		if m.isUp(i) && !m.isJoined(i) && !m.isJoined(1-i) && !m.inGrace(1-i) {
			next := m.Record
			next.Stranded = true
			return &Command{Next: next, Kind: FactNoVote, Host: m.hostOf(i), Cause: m.explainVote(i).Error()}
		}
	}
	return nil
}
