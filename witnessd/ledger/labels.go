package ledger

import (
	"fmt"
	"maps"
	"slices"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// EncodeSetLabels returns the log entry that replaces a pair's labels, which must be valid.
func EncodeSetLabels(id pair.ID, labels []string) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_SetLabels{SetLabels: fromLabels(id, labels)}})
}

// Labels returns the sorted KEY=VALUE labels of a live or removed pair or cluster. The caller must not modify them.
func (l *Ledger) Labels(id pair.ID) []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if e, ok := l.state.clusters[id]; ok {
		return e.record.Labels
	}
	return l.state.labels[id]
}

// HasLabels reports whether a pair or cluster has all of these labels.
func (l *Ledger) HasLabels(id pair.ID, labels []string) bool {
	has := l.Labels(id)
	return !slices.ContainsFunc(labels, func(label string) bool { return !slices.Contains(has, label) })
}

// Labelled returns the pairs and clusters that have labels, including removed ones.
func (l *Ledger) Labelled() []pair.ID {
	l.mu.RLock()
	defer l.mu.RUnlock()
	ids := slices.Collect(maps.Keys(l.state.labels))
	for id, e := range l.state.clusters {
		if len(e.record.Labels) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// setLabels replaces the labels of a pair. It copies the map, which readers and snapshots may still hold.
func (s *state) setLabels(m *logv1.SetLabels) Result {
	id := pair.ID(m.GetPair())
	existing, known := s.pairs[id]
	if !known {
		return Result{Refusal: &pair.Refusal{
			Reason: pair.ReasonUnknownPair, Detail: fmt.Sprintf("no pair has the id %s", id),
		}}
	}
	s.labels = maps.Clone(s.labels)
	if s.labels == nil {
		s.labels = map[pair.ID][]string{}
	}
	s.labels[id] = toTexts(m.GetLabels())
	if len(s.labels[id]) == 0 {
		delete(s.labels, id)
	}
	return Result{Record: existing.record}
}

func (s *state) loadLabels(m *logv1.SetLabels) error {
	if r := s.setLabels(m); r.Refusal != nil {
		return fmt.Errorf("labels: %w", r.Refusal)
	}
	return nil
}

func fromLabels(id pair.ID, labels []string) *logv1.SetLabels {
	return &logv1.SetLabels{Pair: string(id), Labels: fromTexts(slices.Compact(slices.Sorted(slices.Values(labels))))}
}

func fromTexts(labels []string) (m []*logv1.Label) {
	for _, l := range labels {
		m = append(m, &logv1.Label{Text: l})
	}
	return m
}

func toTexts(m []*logv1.Label) (labels []string) {
	for _, l := range m {
		labels = append(labels, l.GetText())
	}
	return labels
}
