package webhook

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// term is the sender's state during one leader term.
type term struct {
	*Sender
	workers   []*worker
	newEvents *broadcaster
	moved     chan struct{} // capacity 1: signals an unsaved cursor
}

// cursorSaveInterval is the minimum time between cursor writes. Events delivered since the last write are sent again if
// the leader is lost.
const cursorSaveInterval = time.Second

// watchLedger wakes the workers when there are new events.
func (t *term) watchLedger(ctx context.Context) {
	for w := t.ledger.Watch(ctx); ctx.Err() == nil; w = t.ledger.Watch(ctx) {
		t.newEvents.wakeAll() // for events from before the watch started
		for c := range w.Changes() {
			if len(c.Events) > 0 {
				t.newEvents.wakeAll()
			}
		}
	}
}

// saveCursors writes the changed cursors to the Raft log, batched into one entry.
func (t *term) saveCursors(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.moved:
		}
		var cursors []ledger.Cursor
		for _, w := range t.workers {
			if at, due := w.takeUnsavedCursor(); due {
				cursors = append(cursors, ledger.Cursor{Webhook: w.hook.Name, Sequence: at})
			}
		}
		if len(cursors) == 0 {
			continue // already saved by the previous write
		}
		if err := t.propose(ctx, ledger.EncodeDelivered(cursors...)); err != nil {
			if ctx.Err() != nil {
				return
			}
			t.log.WarnContext(ctx, "cannot save webhook progress", "error", err)
			for _, w := range t.workers {
				w.retrySave()
			}
		}
		if clock.Sleep(ctx, cursorSaveInterval) != nil {
			return
		}
	}
}

// broadcaster wakes all waiting goroutines at once.
type broadcaster struct {
	mu   sync.Mutex
	next chan struct{}
}

func newBroadcaster() *broadcaster { return &broadcaster{next: make(chan struct{})} }

func (b *broadcaster) wakeAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.next)
	b.next = make(chan struct{})
}

// nextWakeup returns a channel that the next broadcast closes.
func (b *broadcaster) nextWakeup() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.next
}
