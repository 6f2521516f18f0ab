package convert

import (
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// FromAdvice returns the advice for a pair. m is the same pair, with its hosts' full reports and its drains.
func FromAdvice(l leader.PairSnapshot, m *witnessv1.Pair) *witnessv1.Advice {
	result := &witnessv1.Advice{}
	for _, a := range pair.Advise(l.Record, l.Watch, l.Now, toAdviceFacts(m)) {
		result.Steps = append(result.Steps, fromAdviceStep(a.AdviceStep))
	}
	return result
}

func fromAdviceStep(s protocol.AdviceStep) *witnessv1.AdviceStep {
	return &witnessv1.AdviceStep{
		Kind: witnessv1.AdviceKind(s.Kind), Code: string(s.Code), Host: s.Host, Instance: s.Instance, Other: s.Other,
		OtherHasMore: s.OtherHasMore, HostsOff: s.HostsOff, Lossless: s.Lossless, Routine: s.Routine,
	}
}

func toAdviceFacts(m *witnessv1.Pair) (facts protocol.AdviceFacts) {
	for _, d := range m.GetDrained() {
		facts.Drained = append(facts.Drained, d.GetHost())
	}
	for _, h := range m.GetHosts() {
		if !h.GetFresh() {
			continue
		}
		e := h.GetReport().GetEngine()
		if e.GetStep() != "" {
			facts.Working = append(facts.Working, h.GetHost())
		}
		for _, w := range e.GetWarnings() {
			facts.CloneBlocked = facts.CloneBlocked || w.GetCode() == "clone_blocked"
			if w.GetCode() == "binlog_incomplete" {
				facts.BinlogIncomplete = append(facts.BinlogIncomplete, h.GetHost())
			}
		}
	}
	return facts
}
