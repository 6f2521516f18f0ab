package leader

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// urgentMarksInterval lets the pairs of a lost site share log entries, and limits what one agent can cause.
	urgentMarksInterval = 250 * time.Millisecond
	// marksPerEntry keeps an entry below 8 kB, because Raft limits its log by the number of entries.
	marksPerEntry = 64
)

// markLog schedules the logging of marks that no command has carried (rule R27).
type markLog struct {
	urgent              map[pair.ID]*pairState
	nextUrgent, nextAll pair.Instant
}

func (l *markLog) nextDeadline() pair.Instant {
	if len(l.urgent) > 0 {
		return min(l.nextUrgent, l.nextAll)
	}
	return l.nextAll
}

// logMarks proposes the marks that are due. It compares them with the ledger, so the next batch repeats a lost entry.
func (t *Term) logMarks() {
	l := &t.markLog
	if t.now < l.nextDeadline() {
		return
	}
	due := l.urgent
	if t.now >= l.nextAll {
		due = t.pairs
		l.nextAll = t.now.Add(timing.MarkInterval(len(t.pairs)))
	}
	var batch []ledger.PairMarks
	for id, ps := range due {
		ps.loggedMarks = ps.watch.Marks(ps.record)
		stored, _ := t.Ledger.Pair(id)
		m := stored.Marks.Merge(ps.loggedMarks)
		if m.Acknowledged != stored.Marks.Acknowledged || m.Timeline != stored.Marks.Timeline {
			batch = append(batch, ledger.PairMarks{Pair: id, Marks: m})
		}
	}
	clear(l.urgent)
	if len(batch) == 0 {
		return
	}
	l.nextUrgent = t.now.Add(urgentMarksInterval)
	t.work.Go(func() {
		for part := range slices.Chunk(batch, marksPerEntry) { // one at a time, so that no failover queues behind them
			if _, err := t.Log.Propose(t.ctx, ledger.EncodeMarks(part)); err != nil {
				t.Logger.Debug("cannot log marks", "error", err)
				return
			}
		}
	})
}
