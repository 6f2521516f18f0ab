package client

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// retryInterval is the pause after every node has failed. An election takes about half a second.
	retryInterval = 250 * time.Millisecond
	// leaderWaitTimeout is how long a node may wait for an election before it reports that there is no leader. A request
	// with less time would end with an unknown outcome instead of that clear answer.
	leaderWaitTimeout = 3 * time.Second
)

// Idempotent is a call option that allows a request for a change to be sent again after its response was lost. Use it
// when a second execution does no harm, as with Pause, or is refused, as with a Switchover that sets expected_epoch.
// Such a refusal has OutcomeUnknown set.
func Idempotent() grpc.CallOption { return callOption{idempotent: true} }

// RetryOn is a call option that retries refusals with the given reasons, such as "PROCEDURE_UNDER_WAY", until the
// deadline. The call then returns the last refusal.
func RetryOn(reasons ...string) grpc.CallOption { return callOption{reasons: slices.Clone(reasons)} }

type callOption struct {
	grpc.EmptyCallOption
	idempotent bool
	reasons    []string
}

// call is one call with its retries.
type call struct {
	send       func(context.Context, *connection) error
	readOnly   bool
	idempotent bool
	retryOn    []string

	unavailable UnavailableError
	refusal     *RefusalError // the last one that was retried
}

// isReadOnly reports whether a method changes nothing, by the schema's naming convention.
func isReadOnly(method string) bool {
	return slices.ContainsFunc([]string{"Get", "List", "Explain"}, func(verb string) bool {
		return strings.HasPrefix(path.Base(method), verb)
	})
}

// Invoke implements [grpc.ClientConnInterface]. It makes a unary call on the first node that can serve it.
func (c *Client) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	k := &call{readOnly: isReadOnly(method), send: func(ctx context.Context, conn *connection) error {
		return conn.Invoke(ctx, method, request, response, options...)
	}}
	for _, option := range options {
		if o, ok := option.(callOption); ok {
			k.idempotent = k.idempotent || o.idempotent
			k.retryOn = append(k.retryOn, o.reasons...)
		}
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.config.Timeout)
		defer cancel()
	}
	return c.run(ctx, k)
}

// NewStream implements [grpc.ClientConnInterface]. It opens a stream on the first node that accepts a connection. The
// stream stays on that node and returns plain gRPC errors; see [Watch] for one that survives the node. When the stream
// ends, its node moves to the end of the order, because that node may be the cause.
func (c *Client) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	var stream grpc.ClientStream
	opening, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	err := c.run(opening, &call{readOnly: true, send: func(attempt context.Context, conn *connection) (err error) {
		// The stream outlives the attempt, whose deadline only limits the wait for a free slot on the connection.
		streamCtx, cancelStream := context.WithCancel(ctx)
		defer context.AfterFunc(attempt, cancelStream)()
		if stream, err = conn.NewStream(streamCtx, desc, method, options...); err != nil {
			cancelStream()
			return err
		}
		c.mu.Lock()
		conn.users++
		c.mu.Unlock()
		context.AfterFunc(stream.Context(), func() {
			cancelStream()
			c.moveToBack(conn.node)
			c.releaseConn(conn)
		})
		return nil
	}})
	return stream, err
}

// run tries one node after the other until the call has a result or ctx, which must have a deadline, ends.
func (c *Client) run(ctx context.Context, k *call) error {
	u := &k.unavailable
	endpoints := c.Endpoints()
	deadline, _ := ctx.Deadline()
	for sent := 0; ; {
		switch {
		case c.isClosed() && u.OutcomeUnknown:
			return u
		case c.isClosed():
			return ErrClosed
		case ctx.Err() != nil:
			return k.finalError(ctx, endpoints)
		}
		delay := retryInterval
		if conn, err := c.acquireConn(ctx, u); err == nil {
			done, err := c.tryNode(ctx, k, conn, len(endpoints) > 1)
			c.releaseConn(conn)
			if done {
				return err
			}
			sent++
			if sent%len(endpoints) != 0 {
				delay = 0
			}
		} else if u.isPermanent(len(endpoints)) {
			return u
		}
		c.setLastError(u)
		if clock.Sleep(ctx, delay) != nil || ctx.Err() != nil ||
			(u.NoLeader && !u.OutcomeUnknown && deadline.Sub(clock.Now()) < leaderWaitTimeout) {
			return k.finalError(ctx, endpoints)
		}
	}
}

// tryNode sends the request to one node, and reports whether the call has its result.
func (c *Client) tryNode(ctx context.Context, k *call, conn *connection, hasOtherNodes bool) (done bool, err error) {
	u := &k.unavailable
	endpoint := conn.node.endpoint
	resendable := k.readOnly || k.idempotent
	attemptCtx := ctx
	if deadline, _ := ctx.Deadline(); resendable && hasOtherNodes {
		// Half of the remaining time is kept for another node, in case this one is frozen.
		var cancel context.CancelFunc
		attemptCtx, cancel = context.WithTimeout(ctx, max(deadline.Sub(clock.Now())/2, leaderWaitTimeout))
		defer cancel()
	}
	err = k.send(attemptCtx, conn)
	switch kind, detail := classifyError(err); kind {
	case succeeded:
		c.moveToFront(conn.node)
		return true, nil
	case failed:
		return true, err
	case refused:
		k.refusal = newRefusal(err, endpoint)
		k.refusal.OutcomeUnknown = u.OutcomeUnknown
		if !k.refusal.isTransient() && !slices.Contains(k.retryOn, k.refusal.Reason) {
			return true, k.refusal
		}
	case notProcessed:
		remedy := noMemberRemedy(err)
		u.NoLeader = u.NoLeader || (isNoLeader(err) && remedy == "")
		u.recordAttempt(Attempt{Endpoint: endpoint, Detail: detail, Remedy: remedy})
		c.moveToBack(conn.node)
		if u.isPermanent(len(c.Endpoints())) {
			return true, u
		}
	case noResponse:
		attempt := Attempt{Endpoint: endpoint, Detail: detail, timedOut: isTimeout(err)}
		u.OutcomeUnknown = !k.readOnly
		u.recordAttempt(attempt)
		if !errors.Is(ctx.Err(), context.Canceled) { // that is no fault of the node
			c.retireConn(conn)
			c.moveToBack(conn.node)
		}
		if !resendable {
			k.refusal = nil // an earlier refusal says nothing about this attempt
			return true, k.finalError(ctx, c.Endpoints())
		}
		if ctx.Err() == nil && !c.isClosed() {
			c.config.OnRetry(attempt)
		}
	}
	return false, nil
}

// finalError is the result of a call that will not be retried again.
func (k *call) finalError(ctx context.Context, endpoints []string) error {
	u := &k.unavailable
	u.addMissing(endpoints)
	if k.refusal == nil || errors.Is(ctx.Err(), context.Canceled) {
		return u.finalError(ctx)
	}
	k.refusal.OutcomeUnknown = u.OutcomeUnknown
	return k.refusal
}
