package wire

import (
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file converts histories and marks to and from their messages, for both agent and witness.

// FromHistory encodes the newest branches of a history.
func FromHistory(h *lineage.History) *witnessv1.DataHistory {
	if h = h.Newest(); h == nil {
		return nil
	}
	m := &witnessv1.DataHistory{
		Series: h.End().Series, Exact: h.Exact, Truncated: h.Truncated, LossAccepted: h.LossAccepted,
		Branches: make([]uint64, len(h.Ends)), Offsets: make([]uint64, len(h.Ends)), Extra: h.Extra,
	}
	for i, end := range h.Ends {
		m.Branches[i] = end.Branch
		m.Offsets[i] = end.Offset
	}
	return m
}

// ToHistory decodes a history. One that is malformed or too long is unknown.
func ToHistory(m *witnessv1.DataHistory) *lineage.History {
	n := len(m.GetBranches())
	if m == nil || n != len(m.GetOffsets()) || n > lineage.MaxReported {
		return nil
	}
	h := &lineage.History{
		Ends: make([]lineage.Point, n), Exact: m.GetExact(), Truncated: m.GetTruncated(), LossAccepted: m.GetLossAccepted(),
		Extra: m.GetExtra(),
	}
	for i := range n {
		h.Ends[i] = lineage.Point{Series: m.GetSeries(), Branch: m.GetBranches()[i], Offset: m.GetOffsets()[i]}
	}
	return h
}

// FromMarks encodes marks.
func FromMarks(m lineage.Marks) *witnessv1.DataMarks {
	if m == (lineage.Marks{}) {
		return nil
	}
	a := m.Acknowledged
	return &witnessv1.DataMarks{
		Since: m.Since, Epoch: a.Epoch, Revision: a.Revision, Series: a.Series, Branch: a.Branch, Offset: a.Offset,
		TimelineSeries: m.Timeline.Series, Timeline: m.Timeline.Number, TimelineClaim: m.Timeline.Claim,
	}
}

// ToMarks decodes marks.
func ToMarks(m *witnessv1.DataMarks) lineage.Marks {
	point := lineage.Point{Series: m.GetSeries(), Branch: m.GetBranch(), Offset: m.GetOffset()}
	return lineage.Marks{
		Since: m.GetSince(), Acknowledged: lineage.Mark{Epoch: m.GetEpoch(), Revision: m.GetRevision(), Point: point},
		Timeline: lineage.Timeline{Series: m.GetTimelineSeries(), Number: m.GetTimeline(), Claim: m.GetTimelineClaim()},
	}
}

// FromExamination encodes the result of a rejoin.
func FromExamination(e lineage.Examination) *witnessv1.Examination {
	if e == (lineage.Examination{}) {
		return nil
	}
	return &witnessv1.Examination{Epoch: e.Epoch, Followed: e.Followed, WaitingCommits: e.Waiting}
}

// ToExamination decodes the result of a rejoin.
func ToExamination(m *witnessv1.Examination) lineage.Examination {
	return lineage.Examination{Epoch: m.GetEpoch(), Followed: m.GetFollowed(), Waiting: m.GetWaitingCommits()}
}
