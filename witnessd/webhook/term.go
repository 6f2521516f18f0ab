package webhook

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
)

// term is the sender's state during one leader term.
type term struct {
	*Sender
	walks []*walk
	bell  *bell
	moved chan struct{} // capacity 1: signals an unsaved cursor
}

// recordEvery is the minimum time between cursor writes. Events delivered since the last write are sent again if
// the leader is lost.
const recordEvery = time.Second

// listen wakes the workers when there are new events.
func (t *term) listen(ctx context.Context) {
	for w := t.ledger.Watch(ctx); ctx.Err() == nil; w = t.ledger.Watch(ctx) {
		t.bell.ring() // for events from before the watch started
		for c := range w.Changes() {
			if len(c.Events) > 0 {
				t.bell.ring()
			}
		}
	}
}

// record writes the changed cursors to the Raft log, batched into one entry.
func (t *term) record(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.moved:
		}
		var cursors []ledger.Cursor
		for _, w := range t.walks {
			if at, due := w.due(); due {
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
			for _, w := range t.walks {
				w.again()
			}
		}
		if !sleep(ctx, recordEvery) {
			return
		}
	}
}

// bell wakes all waiting goroutines at once.
type bell struct {
	mu   sync.Mutex
	next chan struct{}
}

func newBell() *bell { return &bell{next: make(chan struct{})} }

func (b *bell) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.next)
	b.next = make(chan struct{})
}

// rung returns a channel that the next broadcast closes.
func (b *bell) rung() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.next
}
