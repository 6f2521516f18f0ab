package ledger

import (
	"context"
	"errors"
)

// ErrLagged ends a watch that has missed changes, because it fell behind or because the node installed a
// snapshot. The caller must start a new watch and reload the state.
var ErrLagged = errors.New("changes were missed: watch again and reload the state")

// watchBuffer is how many changes a watch may fall behind. Each holds two records, so a stalled watch costs at
// most about 16 MB. A simultaneous failover of 5,000 pairs makes about 15,000 changes.
const watchBuffer = 16_384

// Watch delivers every change after [Watch.Index], in the order of the log.
type Watch struct {
	ledger  *Ledger
	index   uint64
	changes chan *Change
	stop    func() bool // unregisters from the context; stop and err are guarded by ledger.mu
	err     error       // why the watch ended; nil while it runs
}

// Watch starts delivering changes until the context ends or the watch fails with [ErrLagged]. To miss nothing,
// call Watch first and then read the state, which may be ahead of the delivered changes but never behind.
func (l *Ledger) Watch(ctx context.Context) *Watch {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &Watch{ledger: l, index: l.state.applied, changes: make(chan *Change, watchBuffer)}
	l.watches[w] = struct{}{}
	w.stop = context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		w.closeLocked(context.Cause(ctx))
	})
	return w
}

// Index returns the index of the last entry applied before the watch began.
func (w *Watch) Index() uint64 { return w.index }

// Changes returns the channel of changes. It is closed when the watch ends; buffered changes can still be read.
func (w *Watch) Changes() <-chan *Change { return w.changes }

// Err returns why the watch ended, or nil while it runs.
func (w *Watch) Err() error {
	w.ledger.mu.RLock()
	defer w.ledger.mu.RUnlock()
	return w.err
}

// sendLocked delivers a change, or ends the watch if its buffer is full, because Apply must never block.
func (w *Watch) sendLocked(c *Change) {
	select {
	case w.changes <- c:
	default:
		w.closeLocked(ErrLagged)
	}
}

// closeLocked ends the watch. Only the first error is kept.
func (w *Watch) closeLocked(err error) {
	if w.err != nil {
		return
	}
	w.err = err
	w.stop()
	delete(w.ledger.watches, w)
	close(w.changes)
}
