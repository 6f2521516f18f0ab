package ledger

import (
	"cmp"
	"fmt"
	"slices"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
)

// Level is the highest log format level that this release can decode. Each level adds entries or fields.
const Level = 11

// MinLevel is the format level of release 0.5.0, which every node must support. A leader raises the log to it before
// it serves, so entries up to this level can always be proposed. Lower levels occur only in stored logs and backups.
const MinLevel = 10

// Cursor is a webhook's delivery position in the history.
type Cursor struct {
	Webhook  string // its name in the configuration
	Sequence uint64 // the last event that the webhook has processed
}

// maxCursors limits the stored cursors, which accumulate as webhooks are renamed or removed.
const maxCursors = 100

// Level returns the format level that every node supports, as recorded in the log. Entries of a higher level must
// not be proposed, because a node that cannot decode them would exit.
func (l *Ledger) Level() uint32 { return l.level.Load() }

// Delivered returns a webhook's position, or false if it has no cursor yet.
func (l *Ledger) Delivered(webhook string) (sequence uint64, begun bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i, begun := l.state.findCursor(webhook)
	if !begun {
		return 0, false
	}
	return l.state.cursors[i].Sequence, true
}

// LastSequence returns the sequence of the newest event, or 0 if there is none.
func (l *Ledger) LastSequence() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.history.sequence
}

// raiseLevel fails for a level that this release does not support, because it could not decode the entries that
// follow.
func (s *state) raiseLevel(level uint32) error {
	if level > Level {
		return fmt.Errorf("the log is raised to level %d, this release reads %d", level, Level)
	}
	s.level = max(s.level, level)
	return nil
}

// advanceCursors moves cursors forward. It ignores a move backward or past the end of the history, which comes
// from a deposed leader or from before a restore.
func (s *state) advanceCursors(moved []*logv1.Cursor) {
	s.cursors = slices.Clone(s.cursors) // snapshots and readers may hold the old slice
	for _, m := range moved {
		c := toCursor(m)
		i, begun := s.findCursor(c.Webhook)
		switch {
		case c.Webhook == "", c.Sequence > s.history.sequence:
		case begun:
			s.cursors[i].Sequence = max(s.cursors[i].Sequence, c.Sequence)
		default:
			s.cursors = slices.Insert(s.cursors, i, c)
		}
	}
	for len(s.cursors) > maxCursors { // the cursor furthest behind belongs to a removed webhook
		least := slices.MinFunc(s.cursors, func(a, b Cursor) int {
			return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Webhook, b.Webhook))
		})
		s.cursors = slices.DeleteFunc(s.cursors, func(c Cursor) bool { return c == least })
	}
}

func (s *state) findCursor(webhook string) (int, bool) {
	return slices.BinarySearchFunc(s.cursors, webhook, func(c Cursor, name string) int {
		return cmp.Compare(c.Webhook, name)
	})
}

func (s *state) loadCursor(c Cursor) error {
	if last := len(s.cursors) - 1; last >= 0 && s.cursors[last].Webhook >= c.Webhook {
		return fmt.Errorf("cursor of webhook %s after that of %s", c.Webhook, s.cursors[last].Webhook)
	}
	if c.Sequence > s.history.sequence {
		return fmt.Errorf("webhook %s is at event %d, and the last is %d", c.Webhook, c.Sequence, s.history.sequence)
	}
	s.cursors = append(s.cursors, c)
	return nil
}
