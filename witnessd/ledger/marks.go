package ledger

import (
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// PairMarks is one pair's part of a batch of marks.
type PairMarks struct {
	Pair  pair.ID
	Marks lineage.Marks
}

// EncodeMarks returns the log entry that advances the marks of several pairs. It changes no revision, adds no event
// and notifies no watcher, so it cannot get in the way of a decision.
func EncodeMarks(batch []PairMarks) []byte {
	m := &logv1.AdvanceMarks{}
	for _, p := range batch {
		m.Pairs = append(m.Pairs, &logv1.PairMarks{Pair: string(p.Pair), Marks: fromMarks(p.Marks)})
	}
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_AdvanceMarks{AdvanceMarks: m}})
}

func (s *state) advanceMarks(m *logv1.AdvanceMarks) {
	for _, p := range m.GetPairs() {
		if e := s.pairs[pair.ID(p.GetPair())]; e != nil {
			next := *e
			next.record.Marks = e.record.Marks.Merge(toMarks(p.GetMarks()))
			s.putEntry(&next, e.record.Stage)
		}
	}
}

func fromMarks(m lineage.Marks) *logv1.Marks {
	if m == (lineage.Marks{}) {
		return nil
	}
	a := m.Acknowledged
	return &logv1.Marks{
		Since: m.Since, Epoch: a.Epoch, Revision: a.Revision, Series: a.Series, Branch: a.Branch, Offset: a.Offset,
		TimelineSeries: m.Timeline.Series, Timeline: m.Timeline.Number, TimelineClaim: m.Timeline.Claim,
	}
}

func toMarks(m *logv1.Marks) lineage.Marks {
	point := lineage.Point{Series: m.GetSeries(), Branch: m.GetBranch(), Offset: m.GetOffset()}
	return lineage.Marks{
		Since: m.GetSince(), Acknowledged: lineage.Mark{Epoch: m.GetEpoch(), Revision: m.GetRevision(), Point: point},
		Timeline: lineage.Timeline{Series: m.GetTimelineSeries(), Number: m.GetTimeline(), Claim: m.GetTimelineClaim()},
	}
}
