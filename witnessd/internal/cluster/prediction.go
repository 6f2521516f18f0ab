package cluster

import (
	"fmt"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Predict returns what a loss would do to the cluster's quorum. To is the node that would be quorate alone.
func (w *Watch) Predict(r Record, now pair.Instant, lost pair.Lost) pair.Prediction {
	m := w.at(r, now)
	first, second := lost.Hosts[m.hostOf(0)], lost.Hosts[m.hostOf(1)]
	switch {
	case first && second:
		return pair.Prediction{Fate: pair.FateDown, Reason: pair.ReasonHostsLost, Detail: "both nodes would be lost"}
	case first:
		return m.predictAlone(1, lost)
	case second:
		return m.predictAlone(0, lost)
	case m.summarizeState() == StateWhole:
		return pair.Prediction{Fate: pair.FateServes}
	}
	if winner, _ := m.chooseWinner(); winner >= 0 {
		return m.predictAlone(winner, lost)
	}
	return m.predictAlone(max(0, m.Index(m.Holder)), lost)
}

// predictAlone predicts whether a node would be quorate without its partner.
func (m *moment) predictAlone(i int, lost pair.Lost) pair.Prediction {
	rep := m.reportOf(i)
	fail := func(fate pair.Fate, reason pair.Reason) pair.Prediction {
		return pair.Prediction{Fate: fate, Reason: reason, Detail: m.explainReason(i, reason).Detail}
	}
	keeps := pair.Prediction{Fate: pair.FateServes, To: rep.Host, Detail: fmt.Sprintf("%s would keep quorum", rep.Host)}
	switch reason := m.checkClaim(i); {
	case reason == pair.ReasonHostSilent:
		return fail(pair.FateUnknown, reason)
	case reason != pair.ReasonNone:
		return fail(pair.FateDown, reason)
	case rep.Configured != 2:
		return pair.Prediction{Fate: pair.FateUnknown, Reason: ReasonMinority, Detail: "the cluster does not have two nodes"}
	case m.countsVote(i) && rep.Permanent:
		return keeps
	case lost.Witness:
		return pair.Prediction{Fate: pair.FateDown, Reason: pair.ReasonWitnessLost,
			Detail: fmt.Sprintf("%s would need the witness for quorum", rep.Host)}
	case !m.Verified:
		return fail(pair.FateDown, ReasonUnverified)
	case m.isHolder(1 - i):
		return pair.Prediction{Fate: pair.FateMoves, To: rep.Host, Detail: fmt.Sprintf("the vote would move to %s", rep.Host),
			Outage: m.Timeout.Lease() + m.Timeout.Guard() + m.Timeout.Overrun()}
	case !m.countsVote(i):
		return fail(pair.FateUnknown, pair.ReasonChangeUndecided)
	}
	return keeps
}
