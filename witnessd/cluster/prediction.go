package cluster

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Predict returns what a loss would do to the cluster's quorum. To is the node that would be quorate alone.
func (w *Watch) Predict(r Record, now pair.Instant, lost pair.Lost) pair.Prediction {
	m := w.at(r, now)
	first := lost.Hosts[m.hostOf(0)]
	second := lost.Hosts[m.hostOf(1)]
	winner, _ := m.chooseWinner()
	switch {
	case first && second:
		return pair.Prediction{Fate: pair.FateDown, Reason: pair.ReasonHostsLost, Detail: "both nodes would be lost"}
	case m.Epoch == 0:
		return predictUnknown(pair.ReasonForming, "the cluster does not use the witness yet")
	case first:
		return m.predictAlone(1, lost)
	case second:
		return m.predictAlone(0, lost)
	case winner < 0 && ((m.isJoined(0) && m.isFresh(0)) || (m.isJoined(1) && m.isFresh(1))):
		return pair.Prediction{Fate: pair.FateServes}
	case winner >= 0 && (m.countsVote(winner) || (m.Verified && !m.inGrace(1-winner))):
		return m.predictAlone(winner, lost)
	case !m.isFresh(0) || !m.isFresh(1):
		return predictUnknown(pair.ReasonHostSilent, "a node that may have quorum is not reporting")
	case !m.isUp(0) && !m.isUp(1): // the nodes may still have each other
		return predictUnknown(ReasonClientDown, "corosync-qdevice is not connected on either node")
	}
	return m.predictAlone(max(0, m.Index(m.Holder)), lost)
}

func predictUnknown(reason pair.Reason, detail string) pair.Prediction {
	return pair.Prediction{Fate: pair.FateUnknown, Reason: reason, Detail: detail}
}

// predictAlone predicts whether a node would be quorate without its partner.
func (m *moment) predictAlone(i int, lost pair.Lost) pair.Prediction {
	rep := m.reportOf(i)
	fail := func(fate pair.Fate, reason pair.Reason) pair.Prediction {
		return pair.Prediction{Fate: fate, Reason: reason, Detail: m.explainReason(i, reason).Detail}
	}
	keeps := pair.Prediction{Fate: pair.FateServes, To: rep.Host, Detail: fmt.Sprintf("%s would keep quorum", rep.Host)}
	next, _ := m.chooseVote(i)
	switch reason := m.checkClaim(i); {
	case !m.isFresh(i):
		return fail(pair.FateUnknown, pair.ReasonHostSilent)
	case m.watch.moving:
		return fail(pair.FateUnknown, pair.ReasonChangeUndecided)
	case reason != pair.ReasonNone:
		return fail(pair.FateDown, reason)
	case rep.Configured != 2:
		return predictUnknown(ReasonMinority, "the cluster does not have two nodes")
	case m.countsVote(i) && rep.Permanent:
		return keeps
	case lost.Witness:
		return pair.Prediction{Fate: pair.FateDown, Reason: pair.ReasonWitnessLost,
			Detail: fmt.Sprintf("%s would need the witness for quorum", rep.Host)}
	case !m.Verified && m.hasReleased(1-i): // the vote may return once the restored record is verified
		return fail(pair.FateUnknown, ReasonUnverified)
	case !m.Verified:
		return fail(pair.FateDown, ReasonUnverified)
	case m.isHolder(1 - i):
		return pair.Prediction{Fate: pair.FateMoves, To: rep.Host, Detail: fmt.Sprintf("the vote would move to %s", rep.Host),
			Outage: m.Timeout.Lease() + m.Timeout.Guard() + m.Timeout.Overrun()}
	case !m.countsVote(i), next != vote.Yes:
		return fail(pair.FateUnknown, pair.ReasonChangeUndecided)
	case m.hasShorterTimeout(i):
		return predictUnknown(pair.ReasonLeaseOutstanding, m.explainShorterTimeout(i))
	}
	return keeps
}
