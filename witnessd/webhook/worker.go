package webhook

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// worker delivers the history to one webhook during one term.
type worker struct {
	*term
	hook Hook
	log  *slog.Logger

	mu     sync.Mutex // guards the fields below, which saveCursors reads
	cursor uint64     // sequence of the last handled event
	saved  uint64     // last cursor handed to the Raft log
	dirty  bool       // the cursor needs saving
}

const (
	// eventBatchSize limits the events that a worker holds in memory.
	eventBatchSize = 100
	// maxUnsavedEvents is the number of filtered-out events after which the cursor is saved anyway. The history holds
	// 10,000 events, and an older cursor would make the next leader report irrelevant events as missed.
	maxUnsavedEvents = 1000
	// startRetryInterval is how often a webhook retries creating its cursor.
	startRetryInterval = time.Second
	// failuresPerWarning is the number of consecutive failures between warnings.
	failuresPerWarning = 10
)

func (w *worker) run(ctx context.Context) {
	defer w.metrics.clearPending(w.hook.Name)
	at, begun := w.loadCursor(ctx)
	if !begun {
		return
	}
	w.setCursor(at)
	for {
		wakeup := w.newEvents.nextWakeup() // before reading, so that no wakeup is missed
		events := w.ledger.Events(ledger.EventFilter{After: w.cursor, Limit: eventBatchSize})
		if len(events) == 0 {
			select {
			case <-ctx.Done():
				return
			case <-wakeup:
				continue
			}
		}
		if !w.deliverEvents(ctx, events) {
			return
		}
	}
}

// loadCursor returns the webhook's cursor. A new webhook starts at the end of the history, and commits that cursor
// first so that the next leader cannot start later.
func (w *worker) loadCursor(ctx context.Context) (uint64, bool) {
	for canceled := ctx.Err(); canceled == nil; canceled = clock.Sleep(ctx, startRetryInterval) {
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

// deliverEvents delivers consecutive events. It returns false if ctx has ended.
func (w *worker) deliverEvents(ctx context.Context, events []ledger.Event) bool {
	if next := events[0]; next.Sequence > w.cursor+1 {
		w.log.ErrorContext(ctx, "webhook has missed events that were pruned from the history",
			"first_sequence", w.cursor+1, "count", next.Sequence-w.cursor-1)
		if !w.deliverMessage(ctx, newMissedMessage(w.hook.Name, w.cursor+1, next)) {
			return false
		}
		w.advanceCursor(next.Sequence-1, true)
	}
	for _, e := range events {
		wanted := w.hook.wantsEvent(e)
		if wanted && !w.deliverMessage(ctx, newEventMessage(e)) {
			return false
		}
		w.advanceCursor(e.Sequence, wanted)
	}
	return true
}

// deliverMessage retries until the receiver accepts the message. It returns false if ctx ends first.
func (w *worker) deliverMessage(ctx context.Context, m message) bool {
	w.metrics.setPending(w.hook.Name, m.at)
	defer w.metrics.clearPending(w.hook.Name)
	for failures := 0; ctx.Err() == nil; {
		f := w.postMessage(ctx, w.hook, m)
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
		delay := f.retryDelay(failures)
		w.logFailure(ctx, m, f, failures, delay)
		if clock.Sleep(ctx, delay) != nil {
			return false
		}
	}
	return false
}

// logFailure logs a failed attempt. Rejections need an operator and are retried rarely, so each is logged as an
// error.
func (w *worker) logFailure(ctx context.Context, m message, f *failure, failures int, delay time.Duration) {
	level := slog.LevelDebug
	switch {
	case f.isPermanent():
		level = slog.LevelError
	case failures == 1, failures%failuresPerWarning == 0:
		level = slog.LevelWarn
	}
	w.log.Log(ctx, level, "webhook delivery failed", "id", m.id, "type", m.kind, "error", f.why, "status", f.status,
		"failures", failures, "next_in", delay.Round(time.Millisecond).String())
}

// setCursor sets the cursor to its saved position.
func (w *worker) setCursor(at uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cursor = at
	w.saved = at
}

// advanceCursor moves the cursor past an event.
func (w *worker) advanceCursor(at uint64, delivered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cursor = at
	if delivered || at-w.saved >= maxUnsavedEvents {
		w.dirty = true
		w.requestSave()
	}
}

// takeUnsavedCursor returns the cursor and whether it needs saving, and marks it as saved.
func (w *worker) takeUnsavedCursor() (uint64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	due := w.dirty
	w.dirty = false
	if due {
		w.saved = w.cursor
	}
	return w.cursor, due
}

// retrySave requests another save after a failed one.
func (w *worker) retrySave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dirty = true
	w.requestSave()
}

func (w *worker) requestSave() {
	select {
	case w.moved <- struct{}{}:
	default:
	}
}
