package main

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

const (
	writeInterval      = 50 * time.Millisecond
	writeRetryInterval = 150 * time.Millisecond
)

// writer is an application that commits one row after the other, to one server at a time.
type writer struct {
	db   engine
	stop func() // nil while it is paused

	mu      sync.Mutex
	lastID  int
	commits []commit
	lastErr error
}

// commit is an acknowledged transaction.
type commit struct {
	id          int
	sent, acked time.Time
}

// writeTo abandons the current session and continues with another server.
func (w *writer) writeTo(ctx context.Context, to endpoint) {
	w.pause()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	w.stop = func() { cancel(); wg.Wait() }
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := w.runSession(ctx, to); ctx.Err() == nil {
				w.mu.Lock()
				w.lastErr = err
				w.mu.Unlock()
			}
			_ = clock.Sleep(ctx, writeRetryInterval)
		}
	})
}

func (w *writer) pause() {
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// runSession writes until the first error.
func (w *writer) runSession(ctx context.Context, to endpoint) error {
	s, err := w.db.connect(ctx, to)
	if err != nil {
		return err
	}
	defer s.close()
	for {
		w.lastID++
		sent := time.Now()
		if err := writeRow(ctx, w.db, s, w.lastID); err != nil {
			return err
		}
		w.mu.Lock()
		w.commits, w.lastErr = append(w.commits, commit{id: w.lastID, sent: sent, acked: time.Now()}), nil
		w.mu.Unlock()
		if err := clock.Sleep(ctx, writeInterval); err != nil {
			return err
		}
	}
}

func (w *writer) acknowledged() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	ids := make([]int, len(w.commits))
	for i, c := range w.commits {
		ids[i] = c.id
	}
	return ids
}

// firstAfter returns when the first commit that was sent after an instant was acknowledged.
func (w *writer) firstAfter(instant time.Time) (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.commits {
		if c.sent.After(instant) {
			return c.acked, true
		}
	}
	return time.Time{}, false
}

// lastCommit returns when the last commit was acknowledged (zero if none was), and the last error since then.
func (w *writer) lastCommit() (time.Time, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.commits) == 0 {
		return time.Time{}, w.lastErr
	}
	return w.commits[len(w.commits)-1].acked, w.lastErr
}
