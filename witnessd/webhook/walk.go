package webhook

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
)

// walk delivers the history to one webhook during one term.
type walk struct {
	*term
	hook Hook
	log  *slog.Logger

	mu       sync.Mutex // guards the fields below, which saveCursors reads
	through  uint64     // sequence of the last handled event
	recorded uint64     // last cursor handed to the Raft log
	dirty    bool       // the cursor needs saving
}

const (
	// readAtOnce limits the events that a worker holds in memory.
	readAtOnce = 100
	// farBehind is the number of filtered-out events after which the cursor is saved anyway. The history holds
	// 10,000 events, and an older cursor would make the next leader report irrelevant events as missed.
	farBehind = 1000
	// beginAgain is how often a webhook retries creating its cursor.
	beginAgain = time.Second
	// loggedEvery is the number of consecutive failures between warnings.
	loggedEvery = 10
)

func (w *walk) run(ctx context.Context) {
	defer w.metrics.idle(w.hook.Name)
	at, begun := w.begin(ctx)
	if !begun {
		return
	}
	w.from(at)
	for {
		rung := w.bell.rung() // before reading, so that no wakeup is missed
		events := w.ledger.Events(ledger.EventFilter{After: w.through, Limit: readAtOnce})
		if len(events) == 0 {
			select {
			case <-ctx.Done():
				return
			case <-rung:
				continue
			}
		}
		if !w.passAll(ctx, events) {
			return
		}
	}
}

// begin returns the webhook's cursor. A new webhook starts at the end of the history, and commits that cursor
// first so that the next leader cannot start later.
func (w *walk) begin(ctx context.Context) (uint64, bool) {
	for ; ctx.Err() == nil; sleep(ctx, beginAgain) {
		if w.ledger.Level() < 1 {
			continue // not every node can read cursor entries yet
		}
		if at, begun := w.ledger.Delivered(w.hook.Name); begun {
			return at, true
		}
		first := ledger.Cursor{Webhook: w.hook.Name, Sequence: w.ledger.LastSequence()}
		if err := w.propose(ctx, ledger.EncodeDelivered(first)); err != nil {
			w.log.DebugContext(ctx, "cannot start webhook", "error", err)
			continue
		}
		w.log.InfoContext(ctx, "webhook started", "after_sequence", first.Sequence)
		if at, begun := w.ledger.Delivered(w.hook.Name); begun {
			return at, true
		}
	}
	return 0, false
}

// passAll delivers consecutive events. It returns false if ctx has ended.
func (w *walk) passAll(ctx context.Context, events []ledger.Event) bool {
	if next := events[0]; next.Sequence > w.through+1 {
		w.log.ErrorContext(ctx, "webhook has missed events that were pruned from the history",
			"first_sequence", w.through+1, "count", next.Sequence-w.through-1)
		if !w.deliver(ctx, tellMissed(w.hook.Name, w.through+1, next)) {
			return false
		}
		w.passed(next.Sequence-1, true)
	}
	for _, e := range events {
		wanted := w.hook.wants(e)
		if wanted && !w.deliver(ctx, tell(e)) {
			return false
		}
		w.passed(e.Sequence, wanted)
	}
	return true
}

// deliver retries until the receiver accepts the message. It returns false if ctx ends first.
func (w *walk) deliver(ctx context.Context, m message) bool {
	w.metrics.waits(w.hook.Name, m.at)
	defer w.metrics.idle(w.hook.Name)
	for failures := 0; ctx.Err() == nil; {
		f := w.call(ctx, w.hook, m)
		if f == nil {
			w.metrics.delivered.WithLabelValues(w.hook.Name).Inc()
			if failures > 0 {
				w.log.InfoContext(ctx, "webhook delivery recovered", "id", m.id, "failures", failures)
			}
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		failures++
		w.metrics.failed.WithLabelValues(w.hook.Name).Inc()
		delay := f.delay(failures)
		w.complain(ctx, m, f, failures, delay)
		if !sleep(ctx, delay) {
			return false
		}
	}
	return false
}

// complain logs a failed attempt. Rejections need an operator and are retried rarely, so each is logged as an
// error.
func (w *walk) complain(ctx context.Context, m message, f *failure, failures int, delay time.Duration) {
	level := slog.LevelDebug
	switch {
	case f.refused():
		level = slog.LevelError
	case failures == 1, failures%loggedEvery == 0:
		level = slog.LevelWarn
	}
	w.log.Log(ctx, level, "webhook delivery failed", "id", m.id, "type", m.kind, "error", f.why, "status", f.status,
		"failures", failures, "next_in", delay.Round(time.Millisecond).String())
}

// from sets the cursor to its saved position.
func (w *walk) from(at uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.through, w.recorded = at, at
}

// passed moves the cursor past an event.
func (w *walk) passed(at uint64, delivered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.through = at
	if delivered || at-w.recorded >= farBehind {
		w.dirty = true
		w.tellRecorder()
	}
}

// due returns the cursor and whether it needs saving, and marks it as saved.
func (w *walk) due() (uint64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	due := w.dirty
	w.dirty = false
	if due {
		w.recorded = w.through
	}
	return w.through, due
}

// again requests another save after a failed one.
func (w *walk) again() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dirty = true
	w.tellRecorder()
}

func (w *walk) tellRecorder() {
	select {
	case w.moved <- struct{}{}:
	default:
	}
}
