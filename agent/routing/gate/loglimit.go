package gate

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// warnInterval limits log lines of one kind, with which any client could fill the disk.
const warnInterval = 10 * time.Second

// limiter allows one log line of each kind per [warnInterval], and counts the suppressed ones.
type limiter struct {
	clock func() lease.Instant
	mu    sync.Mutex
	last  map[string]*lastLine // by kind, of which there are few
}

type lastLine struct {
	at         lease.Instant
	suppressed int
}

// allowLine reports whether a line may be logged, and how many of its kind were suppressed since the last one.
func (l *limiter) allowLine(kind string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock()
	s := l.last[kind]
	if s != nil && now.Sub(s.at) < warnInterval {
		s.suppressed++
		return 0, false
	}
	if s != nil {
		suppressed = s.suppressed
	}
	l.last[kind] = &lastLine{at: now}
	return suppressed, true
}

// warnLimited warns at a bounded rate.
func (g *Gate) warnLimited(ctx context.Context, kind, message string, args ...any) {
	suppressed, ok := g.limit.allowLine(kind)
	if !ok {
		return
	}
	args = append(args, "instance", g.o.Instance)
	if suppressed > 0 {
		args = append(args, "not_said", suppressed)
	}
	g.o.Logger.WarnContext(ctx, message, args...) //nolint:sloglint // the messages of its callers are constants
}
