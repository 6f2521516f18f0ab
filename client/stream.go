package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// DefaultIdleTimeout is used when [WatchOptions.IdleTimeout] is zero.
const DefaultIdleTimeout = 5 * time.Second

// WatchOptions are the timeouts of [Watch]. Time spent in [Stream.Handle] counts toward neither.
type WatchOptions struct {
	// IdleTimeout is how long a stream may send nothing before it is reopened on another node: a connection to a
	// frozen node can stay open for hours. Zero means DefaultIdleTimeout.
	IdleTimeout time.Duration
	// UnavailableTimeout is how long no node may send anything before Watch returns an [*UnavailableError]. Zero means
	// no limit.
	UnavailableTimeout time.Duration
}

// Stream describes a server stream of messages of type M for [Watch].
type Stream[M any] struct {
	// Open opens the stream on one node. It is called again for each retry, and should then resume after the last
	// message that was handled.
	Open func(context.Context, grpc.ClientConnInterface) (grpc.ServerStreamingClient[M], error)
	// Handle processes a message. If it returns done or an error, Watch returns that error.
	Handle func(*M) (done bool, err error)
	// Finite marks a download, such as a snapshot: the normal end of the stream ends the watch, and a retry starts from
	// the beginning. Any other stream is reopened when it ends.
	Finite bool
}

var errIdle = errors.New("the stream is idle")

// Watch receives a stream until it is done, and reopens it on another node whenever its node fails. It returns the
// same errors as a call.
func Watch[M any](ctx context.Context, c *Client, options WatchOptions, stream Stream[M]) error {
	w := &watcher[M]{
		Stream: stream, client: c, idleTimeout: cmp.Or(options.IdleTimeout, DefaultIdleTimeout), lastProgress: clock.Now(),
	}
	endpoints := len(c.Endpoints())
	for opened := 0; ; {
		if c.isClosed() {
			return ErrClosed
		}
		dialCtx := ctx
		cancel := context.CancelFunc(func() {})
		if options.UnavailableTimeout > 0 {
			dialCtx, cancel = context.WithDeadline(ctx, w.lastProgress.Add(options.UnavailableTimeout))
		}
		conn, err := c.acquireConn(dialCtx, &w.unavailable)
		cancel()
		delay := retryInterval
		if err == nil {
			done, err := w.tryNode(ctx, conn)
			c.releaseConn(conn)
			if done {
				return err
			}
			opened++
			if opened%endpoints != 0 {
				delay = 0
			}
		} else if w.unavailable.isPermanent(endpoints) {
			return &w.unavailable
		}
		if options.UnavailableTimeout > 0 && clock.Since(w.lastProgress) >= options.UnavailableTimeout {
			return w.unavailable.finalError(ctx)
		}
		c.setLastError(&w.unavailable)
		if clock.Sleep(ctx, delay) != nil || ctx.Err() != nil {
			return w.unavailable.finalError(ctx)
		}
	}
}

// watcher is the state of one Watch.
type watcher[M any] struct {
	Stream[M]
	client       *Client
	idleTimeout  time.Duration
	lastProgress time.Time
	unavailable  UnavailableError // the failures since lastProgress
}

// tryNode receives the stream from one node, and reports whether the watch has its result.
func (w *watcher[M]) tryNode(ctx context.Context, conn *connection) (done bool, err error) {
	c := w.client
	u := &w.unavailable
	endpoint := conn.node.endpoint
	done, err = w.receiveMessages(ctx, conn)
	switch kind, detail := classifyError(err); {
	case done:
		c.moveToFront(conn.node)
		return true, err
	case ctx.Err() != nil:
		return true, u.finalError(ctx)
	case c.isClosed():
		return true, ErrClosed
	case errors.Is(err, errIdle):
		u.recordAttempt(Attempt{Endpoint: endpoint, Detail: "stopped responding"})
		c.retireConn(conn)
	case kind == refused:
		if refusal := newRefusal(err, endpoint); !refusal.isTransient() {
			return true, refusal
		}
	case kind == failed && !errors.Is(err, io.EOF):
		return true, err
	case kind == notProcessed:
		u.NoLeader = u.NoLeader || isNoLeader(err)
		u.recordAttempt(Attempt{Endpoint: endpoint, Detail: detail})
	default:
		u.recordAttempt(Attempt{Endpoint: endpoint, Detail: detail})
		c.config.OnRetry(Attempt{Endpoint: endpoint, Detail: "ended the stream"})
		c.retireConn(conn)
	}
	c.moveToBack(conn.node)
	return false, nil
}

// receiveMessages passes messages to Handle. If done is set, err is Handle's; otherwise it is why the stream ended.
func (w *watcher[M]) receiveMessages(ctx context.Context, conn *connection) (done bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(w.idleTimeout, func() { cancel(errIdle) })
	defer idle.Stop()
	stream, err := w.Open(ctx, conn.ClientConn)
	for err == nil {
		var message *M
		if message, err = stream.Recv(); err != nil {
			if w.Finite && errors.Is(err, io.EOF) {
				return true, nil
			}
			break
		}
		idle.Stop()
		received := clock.Now()
		if done, err := w.Handle(message); done || err != nil {
			return true, err
		}
		idle.Reset(w.idleTimeout)
		if w.Finite { // part of a download is no progress, because the next node starts again
			w.lastProgress = w.lastProgress.Add(clock.Since(received))
		} else {
			w.lastProgress = clock.Now()
			w.unavailable = UnavailableError{}
		}
	}
	if errors.Is(context.Cause(ctx), errIdle) {
		return false, errIdle
	}
	return false, err
}
