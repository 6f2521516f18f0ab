//go:build linux || darwin

package playground

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// writeInterval is the time between two attempts on a host, and so the resolution of a measured pause.
	writeInterval = 50 * time.Millisecond
	// noticeablePause is the shortest pause that is announced although the primary has not changed. It is below the
	// mirror timeout, so that the loss of a mirror is announced.
	noticeablePause = 1500 * time.Millisecond
)

// writer is the client of one pair. It tries all hosts all the time and never asks the witness, so a second primary
// would receive rows, which would then count as lost.
type writer struct {
	pair    string
	hosts   []*machine // the first primary, its mirror, then replicas
	connect func(context.Context, *machine) (session, error)
	lastRow atomic.Int64 // the number of the latest attempt

	mu    sync.Mutex
	state progress
}

// progress is what a writer has observed.
type progress struct {
	rows    []int         // acknowledged; only appended to
	host    *machine      // that acknowledged the last row
	at      time.Time     // of the last acknowledgment
	longest time.Duration // between two acknowledgments
	pauses  int           // how many were noticeable or ended on another host
	pause   time.Duration // the last of those
}

func (s *progress) acknowledge(row int, h *machine, now time.Time) {
	if s.host != nil {
		pause := now.Sub(s.at)
		s.longest = max(s.longest, pause)
		if pause >= noticeablePause || h != s.host {
			s.pauses = s.pauses + 1
			s.pause = pause
		}
	}
	s.rows = append(s.rows, row)
	s.host = h
	s.at = now
}

func (w *writer) progress() progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state
}

func (w *writer) resetLongestPause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.longest = 0
}

// writeTo inserts rows on a host until ctx ends.
func (w *writer) writeTo(ctx context.Context, h *machine) {
	for clock.Sleep(ctx, writeInterval) == nil {
		if s, err := w.connect(ctx, h); err == nil {
			w.writeUntilError(ctx, h, s)
			s.close()
		}
	}
}

func (w *writer) writeUntilError(ctx context.Context, h *machine, s session) {
	for {
		row := int(w.lastRow.Add(1))
		err := s.insert(ctx, row)
		if err == nil {
			w.mu.Lock()
			w.state.acknowledge(row, h, clock.Now())
			w.mu.Unlock()
		}
		if (err != nil && !errors.Is(err, errReadOnly)) || clock.Sleep(ctx, writeInterval) != nil {
			return
		}
	}
}

// result is the outcome of looking up the acknowledged rows.
type result struct {
	progress
	lost    int
	unknown error // why lost is not known
}

var errNoPrimary = errors.New("no host accepts writes")

// verify waits until a host acknowledges a write that began after the call, and looks up every acknowledged row there.
func (w *writer) verify(ctx context.Context, timeout time.Duration) (r result) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	before := int(w.lastRow.Load())
	_ = poll(ctx, func() bool {
		r = result{progress: w.progress(), unknown: errNoPrimary}
		if len(r.rows) > 0 && r.rows[len(r.rows)-1] > before {
			r.lost, r.unknown = w.countMissing(ctx, r.host, r.rows)
			before = r.rows[len(r.rows)-1] // A retry needs new proof that the host is the primary.
		}
		return r.unknown == nil
	})
	return r
}

func (w *writer) countMissing(ctx context.Context, h *machine, rows []int) (missing int, err error) {
	s, err := w.connect(ctx, h)
	if err != nil {
		return 0, fmt.Errorf("connect to %s: %w", h.name, err)
	}
	defer s.close()
	stored, err := s.readRows(ctx)
	if err != nil {
		return 0, fmt.Errorf("read from %s: %w", h.name, err)
	}
	for _, row := range rows {
		if !stored[row] {
			missing++
		}
	}
	return missing, nil
}

func (r result) describeRows() string {
	if r.unknown != nil {
		return fmt.Sprintf("%d rows acknowledged, lost rows unknown (%v)", len(r.rows), r.unknown)
	}
	return fmt.Sprintf("%d rows acknowledged, %d lost", len(r.rows), r.lost)
}

func (r result) describe() string {
	if r.unknown != nil {
		return fmt.Sprintf("last write %s ago; %s", formatSeconds(clock.Since(r.at)), r.describeRows())
	}
	return fmt.Sprintf("writing to %s; longest pause %s; %s", r.host.name, formatSeconds(r.longest), r.describeRows())
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// announcePauses tells the user when a pair's writes stop and resume, until ctx ends.
func (p *playground) announcePauses(ctx context.Context, w *writer) {
	announced := w.progress().pauses
	stalled := false
	for clock.Sleep(ctx, pollInterval) == nil {
		switch s := w.progress(); {
		case s.pauses > announced:
			announced = s.pauses
			stalled = false
			if r := w.verify(ctx, p.scale(verifyTimeout)); ctx.Err() == nil {
				p.out.notify("%s: writes resumed on %s after a pause of %s; %s",
					w.pair, s.host.name, formatSeconds(s.pause), r.describeRows())
			}
		case !stalled && clock.Since(s.at) >= noticeablePause:
			stalled = true
			p.out.notify("%s: writes are paused", w.pair)
		}
	}
}
