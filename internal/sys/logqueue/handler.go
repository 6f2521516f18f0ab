package logqueue

import (
	"context"
	"io"
	"log/slog"
	"time"
)

// An error may be followed by a panic or an exit that flushes nothing, as in Raft and gRPC. Its caller therefore waits
// briefly for the write. The rate limits those waits to 1% of the time.
const (
	errorWaitTimeout    = 5 * time.Millisecond
	errorWaitsPerSecond = 2
	errorWaitBurst      = 4
)

// NewHandler returns a handler that writes directly to w. An unknown level means info, and any format but json means
// text.
func NewHandler(w io.Writer, level, format string) slog.Handler {
	options := &slog.HandlerOptions{}
	var parsed slog.Level
	if parsed.UnmarshalText([]byte(level)) == nil {
		options.Level = parsed
	}
	if format == "json" {
		return slog.NewJSONHandler(w, options)
	}
	return slog.NewTextHandler(w, options)
}

// Logger returns a logger that writes to the queue; see [NewHandler]. If the queue is the process's standard error, the
// libraries log there too.
func (q *Queue) Logger(level, format string) *slog.Logger {
	q.mu.Lock()
	q.format = format
	q.mu.Unlock()
	log := slog.New(handler{queue: q}.derive(func(c class) slog.Handler {
		return NewHandler(classWriter{q, c}, level, format)
	}))
	if q.isStderr {
		captureLibraries(log)
	}
	return log
}

// Of returns the queue of a logger that derives from [Queue.Logger], and nil for any other.
func Of(log *slog.Logger) *Queue {
	h, _ := log.Handler().(handler)
	return h.queue
}

type auditKey struct{}

// Audit returns a context for lines that record who changed what. They have a limit of their own, of about 20,000
// lines, and Flush drops none of them.
func Audit(ctx context.Context) context.Context { return context.WithValue(ctx, auditKey{}, audit) }

// handler formats a record on the caller's goroutine, because its values may change afterwards.
type handler struct {
	queue   *Queue
	byClass [classes]slog.Handler
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.byClass[ordinary].Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	c, _ := ctx.Value(auditKey{}).(class)
	err := h.byClass[c].Handle(ctx, r)
	if r.Level >= slog.LevelError && h.queue.errorWaits.Allow() {
		h.queue.waitUntilEmpty(errorWaitTimeout)
	}
	return err
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.derive(func(c class) slog.Handler { return h.byClass[c].WithAttrs(attrs) })
}

func (h handler) WithGroup(name string) slog.Handler {
	return h.derive(func(c class) slog.Handler { return h.byClass[c].WithGroup(name) })
}

func (h handler) derive(next func(class) slog.Handler) handler {
	for c := range classes {
		h.byClass[c] = next(c)
	}
	return h
}
