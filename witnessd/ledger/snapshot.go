package ledger

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Snapshot captures the state without copying pairs or events. The returned function writes it while Apply
// continues. Two nodes that have applied the same entries write the same bytes.
func (l *Ledger) Snapshot() (func(io.Writer) error, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.shared = true
	l.state.flushSteps()
	frozen := l.state
	frozen.clusters = maps.Clone(frozen.clusters)
	return frozen.writeSnapshot, nil
}

// Restore replaces the state with a snapshot. If the snapshot is damaged or from a newer release, it returns an
// error and leaves the state unchanged.
func (l *Ledger) Restore(r io.Reader) error {
	s, err := readState(r)
	if err != nil {
		return fmt.Errorf("restore ledger: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = s
	l.publishLocked()
	for w := range l.watches {
		w.closeLocked(ErrLagged)
	}
	return nil
}

// writeSnapshot must not modify the state, because it shares maps and slices with concurrent calls of Apply.
func (s state) writeSnapshot(w io.Writer) error {
	out := newPartWriter(w)
	out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Header{Header: &logv1.SnapshotHeader{
		AppliedIndex: s.applied, Generation: s.generation,
		LastSequence: s.history.sequence, LastAtMs: s.history.at, Level: s.level,
		Head: fromHash(s.history.head),
	}}})
	for _, n := range s.nodes {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Node{Node: fromNode(n)}})
	}
	for _, c := range s.cursors {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Cursor{Cursor: fromCursor(c)}})
	}
	for _, id := range slices.Sorted(maps.Keys(s.pairs)) {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Pair{Pair: fromRecord(s.pairs[id].record)}})
	}
	for _, id := range slices.Sorted(maps.Keys(s.tokens)) {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Token{Token: fromToken(s.tokens[id])}})
	}
	for _, id := range slices.Sorted(maps.Keys(s.labels)) {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Labels{Labels: fromLabels(id, s.labels[id])}})
	}
	for _, c := range s.campaigns {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Campaign{Campaign: fromCampaign(c)}})
	}
	for _, id := range slices.Sorted(maps.Keys(s.clusters)) {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Cluster{Cluster: fromCluster(s.clusters[id].record)}})
	}
	for _, e := range s.history.allEvents(s.pairs, s.clusters) {
		out.put(&logv1.SnapshotPart{Part: &logv1.SnapshotPart_Event{Event: fromEvent(e)}})
	}
	return out.finish()
}

// readState reads a snapshot and checks that it is complete.
func readState(r io.Reader) (state, error) {
	in, err := newPartReader(r)
	if err != nil {
		return state{}, err
	}
	s := newState()
	for {
		part, err := in.next()
		if err != nil {
			return state{}, fmt.Errorf("part %d: %w", in.parts, err)
		}
		if end := part.GetEnd(); end != nil {
			return s, in.finish(end)
		}
		if err := s.loadPart(part, in.parts == 0); err != nil {
			return state{}, fmt.Errorf("part %d: %w", in.parts, err)
		}
		in.parts++
	}
}

// loadPart adds one part of a snapshot to the state.
func (s *state) loadPart(part *logv1.SnapshotPart, first bool) error {
	if header, ok := part.GetPart().(*logv1.SnapshotPart_Header); ok != first {
		return errors.New("a snapshot has one header, at its beginning")
	} else if ok {
		s.applied = header.Header.GetAppliedIndex()
		s.generation = header.Header.GetGeneration()
		s.history.sequence = header.Header.GetLastSequence()
		s.history.at = header.Header.GetLastAtMs()
		s.level = header.Header.GetLevel()
		var err error
		s.history.head, err = toHash(header.Header.GetHead())
		if err != nil {
			return err
		}
		if s.level > Level {
			return fmt.Errorf("snapshot of level %d, this release reads %d: %s", s.level, Level, upgradeHint)
		}
		return nil
	}
	switch p := part.GetPart().(type) {
	case *logv1.SnapshotPart_Node:
		return s.loadNode(toNode(p.Node))
	case *logv1.SnapshotPart_Cursor:
		return s.loadCursor(toCursor(p.Cursor))
	case *logv1.SnapshotPart_Pair:
		return s.loadPair(p.Pair)
	case *logv1.SnapshotPart_Cluster:
		return s.loadCluster(p.Cluster)
	case *logv1.SnapshotPart_Token:
		return s.loadToken(p.Token)
	case *logv1.SnapshotPart_Labels:
		return s.loadLabels(p.Labels)
	case *logv1.SnapshotPart_Campaign:
		return s.loadCampaign(p.Campaign)
	case *logv1.SnapshotPart_Event:
		e, err := toEvent(p.Event)
		if err != nil {
			return fmt.Errorf("event %d: %w", e.Sequence, err)
		}
		return s.loadEvent(e)
	default:
		return errors.New("unknown kind of part: " + upgradeHint)
	}
}

func (s *state) loadNode(n Node) error {
	if last := len(s.nodes) - 1; last >= 0 && s.nodes[last].ID >= n.ID {
		return fmt.Errorf("node %s after node %s", n.ID, s.nodes[last].ID)
	}
	s.nodes = append(s.nodes, n)
	return nil
}

func (s *state) loadPair(m *logv1.Pair) error {
	var d decoder
	record := d.decodeRecord(m)
	if d.err != nil {
		return fmt.Errorf("pair %s: %w: %s", m.GetId(), d.err, upgradeHint)
	}
	if record.Stage == 0 || record.Revision.Generation() > s.generation {
		return fmt.Errorf("pair %s has stage %v and revision %v, which is invalid in a snapshot of generation %d", record.ID,
			record.Stage, record.Revision, s.generation)
	}
	if len(s.clusters) > 0 {
		return fmt.Errorf("pair %s follows a cluster", record.ID)
	}
	if _, exists := s.pairs[record.ID]; exists {
		return fmt.Errorf("pair %s appears twice", record.ID)
	}
	if _, taken := s.findByName(record.Name); taken && record.Stage != pair.StageRemoved {
		return fmt.Errorf("pair %s has the duplicate name %s", record.ID, record.Name)
	}
	s.putEntry(&entry{record: record}, 0)
	return nil
}

func (s *state) loadEvent(e *Event) error {
	previous := uint64(0)
	if n := len(s.history.window); n > 0 {
		previous = s.history.window[n-1].Sequence
	}
	if e.Sequence <= previous || e.Sequence > s.history.sequence {
		return fmt.Errorf("event %d after event %d, and the last is %d", e.Sequence, previous, s.history.sequence)
	}
	s.history.window = append(s.history.window, e)
	s.history.retainGlobal(e)
	s.retainClusterEvent(e)
	if of, ok := s.pairs[e.Fact.Pair]; ok {
		of.kept = of.kept.withEvent(e)
	}
	return nil
}
