package pgwal

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file tells health checks where an instance's WAL ends.
//
// Every end is that of a complete record on disk. Where the server cannot tell, the files are scanned in the
// background, and the result is a lower bound until the scan has finished.

const (
	// scanDelay keeps a scan from taking CPU and disk from the failover or switchover that has caused it.
	scanDelay = 300 * time.Millisecond
	// firstScanTimeout is how long an agent's first health check waits for a scan, so that a host that has booted
	// usually reports its exact end from the start.
	firstScanTimeout = 100 * time.Millisecond
	// retryDelay follows a scan that has failed.
	retryDelay = 5 * time.Second
)

// End is what an instance holds. The zero value is unknown.
type End struct {
	Run      string // "" if it was read from the files alone
	SystemID string
	History  History
	Exact    bool
}

// EndTracker follows one instance. Only Last may be called concurrently with other methods.
type EndTracker struct {
	Log *slog.Logger
	// Go runs work in the background, and returns a function that cancels it.
	Go func(ctx context.Context, work func(context.Context)) context.CancelFunc

	last      atomic.Pointer[End]
	scan      *scan
	confirmed LSN
}

// scan is one search for the end of the WAL. Its result is valid while the key stays the same.
type scan struct {
	key     any
	cancel  context.CancelFunc
	done    chan struct{} // closed once history is set
	history History
}

// Last returns the latest result, if it is of this run.
func (t *EndTracker) Last(run string) End {
	if last := t.last.Load(); last != nil && last.Run == run {
		return *last
	}
	return End{}
}

// EndSample is what a running server reports.
type EndSample struct {
	Run, SystemID string
	Dir           Dir
	Timeline      uint32 // 0: unknown
	Checkpointed  uint32 // the timeline of the last checkpoint
	Flushed       LSN    // written or received; 0 until a standby has replayed its local WAL
	Replayed      LSN    // 0 on a primary
	// Writing is true for a primary, and for a standby with a WAL receiver. Timeline is then that of Flushed.
	Writing bool
}

// ObserveServer returns the end of a running server's WAL.
func (t *EndTracker) ObserveServer(ctx context.Context, s EndSample) End {
	end := End{Run: s.Run, SystemID: s.SystemID, History: t.Last(s.Run).History}
	defer func() { t.last.Store(&end) }()
	if end.History == nil {
		t.confirmed = 0
	}
	if h := s.readHistory(end.History); h != nil {
		at := s.Replayed
		exact := s.Flushed != 0 && s.Flushed <= s.Replayed
		if at == 0 {
			at = h[len(h)-1].Begin // A primary has all WAL from before its promotion.
		}
		if s.Writing && s.Flushed > at {
			boundary := s.Dir.Boundary(ctx, h, s.Flushed)
			// A mirror may already have replayed a WAL switch whose padding the primary is still flushing.
			at = max(at, boundary)
			exact = boundary != 0 && (s.Replayed != 0 || boundary == s.Flushed)
		}
		if at > 0 && (end.History == nil || at >= end.History.End().At) {
			end.History = h.UpTo(at)
			end.Exact = exact
		}
	}
	if end.Exact || s.Replayed == 0 {
		t.stopScan()
		return end
	}
	from := Point{Timeline: s.Checkpointed, At: s.Replayed}
	if end.History != nil && end.History.End().At >= from.At {
		from = end.History.End()
	}
	found := t.pollScan(ctx, EndSample{Run: s.Run, Flushed: s.Flushed}, s.Dir,
		func(ctx context.Context) (History, error) { return s.Dir.FindEnd(ctx, from) })
	switch {
	case found == nil:
	case found.End().At < from.At:
		t.stopScan() // Replay has overtaken the scan, and recycled its segments.
	default:
		end.History = found
		end.Exact = true
	}
	return end
}

// readHistory returns the history of the sample's timeline, or nil. It reads no file if that is the known one.
func (s EndSample) readHistory(known History) History {
	switch {
	case s.Timeline == 0:
		return nil
	case known != nil && known.End().Timeline == s.Timeline:
		return known
	}
	h, _ := s.Dir.ReadHistory(Point{Timeline: s.Timeline}) // A rejoin reports the error.
	return h
}

// Confirmed returns the part of a primary's WAL that its mirror has flushed, or nil.
func (t *EndTracker) Confirmed(ctx context.Context, s EndSample, flushed, replayed LSN) History {
	h := t.Last(s.Run).History
	if h == nil || flushed == 0 {
		return nil
	}
	if t.confirmed > flushed {
		t.confirmed = 0 // The mirror was replaced.
	}
	t.confirmed = max(t.confirmed, replayed)
	if t.confirmed < flushed {
		t.confirmed = max(t.confirmed, s.Dir.Boundary(ctx, h, flushed))
	}
	if t.confirmed == 0 {
		return nil
	}
	return h.UpTo(min(t.confirmed, h.End().At))
}

// ObserveFiles returns the end of the WAL of a server that is stopped or cannot be queried. version must change
// whenever a server has run or the files were replaced.
func (t *EndTracker) ObserveFiles(ctx context.Context, dir Dir, c Control, version string, stopped bool) End {
	end := End{SystemID: c.SystemID}
	defer func() { t.last.Store(&end) }()
	end.History = t.pollScan(ctx, [...]any{c, version, stopped}, dir,
		func(ctx context.Context) (History, error) { return dir.FindRecoveryEnd(ctx, c) })
	if end.History != nil {
		end.Exact = stopped
	} else if h, err := dir.ReadHistory(dir.LowerBound(c)); err == nil {
		end.History = h.UpTo(h.End().At)
	}
	return end
}

type findFunc func(context.Context) (History, error)

// pollScan returns the result of the scan with this key, or nil. It starts that scan if necessary.
func (t *EndTracker) pollScan(ctx context.Context, key any, dir Dir, find findFunc) History {
	if t.scan == nil || t.scan.key != key {
		t.stopScan()
		if t.last.Load() != nil {
			t.scan = t.startScan(ctx, key, scanDelay, dir, find)
			return nil
		}
		t.scan = t.startScan(ctx, key, 0, dir, find)
		select {
		case <-t.scan.done:
		case <-time.After(firstScanTimeout):
		}
	}
	select {
	case <-t.scan.done:
		return t.scan.history
	default:
		return nil
	}
}

func (t *EndTracker) startScan(ctx context.Context, key any, delay time.Duration, dir Dir, find findFunc) *scan {
	s := &scan{key: key, done: make(chan struct{})}
	s.cancel = t.Go(ctx, func(ctx context.Context) {
		for ; clock.Sleep(ctx, delay) == nil; delay = retryDelay {
			h, err := find(ctx)
			if err == nil {
				err = dir.Sync(h)
			}
			if err == nil {
				s.history = h
				close(s.done)
				return
			}
			if delay != retryDelay && ctx.Err() == nil {
				t.Log.InfoContext(ctx, "the end of the local WAL is unknown", slog.Any("error", err))
			}
		}
	})
	return s
}

func (t *EndTracker) stopScan() {
	if t.scan != nil {
		t.scan.cancel()
		t.scan = nil
	}
}
