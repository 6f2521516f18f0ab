package cluster

import (
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// checkNode returns why a node cannot have the vote, whatever its partner does.
func (m *moment) checkNode(i int) pair.Reason {
	rep := m.reportOf(i)
	id := m.Nodes[i].ID
	switch {
	case !m.isReporting(i):
		return pair.ReasonHostSilent
	case rep.Client != vote.ClientUp:
		return ReasonClientDown
	case id != 0 && id != rep.NodeID:
		return pair.ReasonHostConflict
	case rep.Configured > 2 && 2*len(rep.Members) <= rep.Configured:
		return ReasonMinority
	case m.isJoined(i):
		return pair.ReasonNone
	case rep.Ring.Number <= m.JointRing, m.isHolder(i) && rep.Ring.Number < m.Ring.Number:
		return ReasonRingBehind // the node was reinstalled or restored, and may lack changes
	}
	return pair.ReasonNone
}

// checkClaim returns why a node that is alone may not compete for the vote.
func (m *moment) checkClaim(i int) pair.Reason {
	switch reason := m.checkNode(i); {
	case reason != pair.ReasonNone:
		return reason
	case !m.Verified && m.reportOf(i).Vote != vote.Yes && m.Handover == HandoverManual: // C6
		return ReasonUnverified
	case m.isHolder(1-i) && m.Handover == HandoverManual: // C4
		return ReasonVoteHeld
	}
	return pair.ReasonNone
}

func (m *moment) isCandidate(i int) bool { return !m.isJoined(i) && m.checkClaim(i) == pair.ReasonNone }

// chooseWinner returns the node that should have the vote alone, or -1, and why.
func (m *moment) chooseWinner() (winner int, why string) {
	pick := func(second bool) int {
		if second {
			return 1
		}
		return 0
	}
	a := m.reportOf(0)
	b := m.reportOf(1)
	switch first, second := m.isCandidate(0), m.isCandidate(1); {
	case !first && !second:
		return -1, ""
	case first != second:
		return pick(second), "its partner is unavailable"
	case !m.Verified && (a.Vote == vote.Yes) != (b.Vote == vote.Yes):
		return pick(b.Vote == vote.Yes), "it had the vote"
	case m.isFresh(0) != m.isFresh(1) && !m.isHolder(pick(m.isFresh(0))):
		return pick(m.isFresh(1)), "its partner is unavailable"
	case a.Heuristics != b.Heuristics:
		return pick(b.Heuristics > a.Heuristics), "its heuristics are better"
	case m.Holder != "":
		return m.Index(m.Holder), "it had the vote"
	case a.Quorate != b.Quorate: // only a quorate node runs resources
		return pick(b.Quorate), "it still had quorum"
	case a.Preferred == b.Preferred && (a.Preferred == a.NodeID || a.Preferred == b.NodeID):
		return pick(a.Preferred == b.NodeID), "the tie breaker selects it"
	}
	return pick(b.NodeID < a.NodeID), "it has the lower node id"
}

// freeAt returns from when no other machine can count the vote, so that it may be recorded for node i. It returns
// false if waiting is not enough.
func (m *moment) freeAt(i int) (pair.Instant, bool) {
	partner := 1 - i
	switch {
	case !m.Verified: // C6
		return 0, m.hasReleased(partner)
	case m.holdsVote(i):
		return 0, true
	case m.isHolder(i): // the holder has rebooted, or this is a copy of it
		return m.watch.soleEnd, true
	case m.isHolder(partner) && m.holdsVote(partner) && m.hasReleased(partner):
		return 0, m.Handover == HandoverAuto
	case m.isHolder(partner): // C5
		return m.watch.soleEnd, m.Handover == HandoverAuto
	case m.hasReleased(partner), m.isCurrent(partner) && m.reportOf(partner).Client == vote.ClientDown:
		return 0, true
	}
	return m.watch.nodes[partner].leaseEnd, true // C3
}

func (m *moment) isFree(i int) bool {
	at, ok := m.freeAt(i)
	return ok && m.now >= at
}

// chooseVote returns a node's vote, and the reason unless that is Yes.
func (m *moment) chooseVote(i int) (vote.Vote, pair.Reason) {
	rep := m.reportOf(i)
	winner, _ := m.chooseWinner()
	switch reason := m.checkNode(i); {
	case !m.isReporting(i), rep.Client == vote.ClientStalled: // a No would outlast the stall
		return vote.Unchanged, reason
	case m.watch.moving, rep.Timeout > m.Timeout: // R3, R12
		return vote.Unchanged, pair.ReasonChangeUndecided
	case reason != pair.ReasonNone:
		return vote.No, reason
	case m.isJoined(i):
		return m.chooseJointVote(i, winner)
	case !m.isCandidate(i):
		return vote.No, m.checkClaim(i)
	case winner != i:
		return vote.No, ReasonOutranked
	case m.holdsVote(i) && rep.Ring == m.Ring: // C1
		return vote.Yes, pair.ReasonNone
	case !m.Verified: // without a time limit, so corosync must not be kept waiting
		return vote.Unchanged, ReasonUnverified
	}
	return vote.Wait, pair.ReasonLeaseOutstanding
}

// chooseJointVote returns the vote of a node in a ring with its partner. Two nodes are quorate without it.
func (m *moment) chooseJointVote(i, winner int) (vote.Vote, pair.Reason) {
	switch {
	case !m.Verified:
		return vote.No, ReasonUnverified
	case m.isHolder(1 - i):
		return vote.No, ReasonVoteHeld
	case m.Holder == "" && m.reportOf(i).Quorate && !m.reportOf(1-i).Quorate:
		// A partner that has restarted runs no resources, and can wait until this node has noticed.
	case m.isHolder(i), winner >= 0:
		// If the partner has left the ring, this node has the rest of its lease to notice that and compete.
		return vote.Unchanged, pair.ReasonChangeUndecided
	}
	return vote.Yes, pair.ReasonNone
}
