package client

import (
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/witnessd/witnessd/internal/identity"
)

const (
	// dialDelay is the head start of each node before the next is dialed too, so that a dead node at the front of the
	// list costs little time.
	dialDelay = 250 * time.Millisecond
	// maxResponseSize lets one response hold some ten thousand pairs.
	maxResponseSize = 64 << 20
)

var (
	errNoConnection = errors.New("no endpoint accepts a connection")
	errDialTimeout  = errors.New("did not answer")
)

// node is one endpoint.
type node struct {
	endpoint string
	// dialing admits one goroutine at a time. Concurrent calls must share a connection, because a node limits the
	// connections of each user.
	dialing chan struct{}
	current *connection // guarded by Client.mu; nil if there is none
}

// connection is shared by calls. One call's timeout must not abort the others, so a suspect connection is only retired:
// new calls dial again, and the last user closes it.
type connection struct {
	*grpc.ClientConn
	node  *node
	users int // guarded by Client.mu
}

// acquireConn returns a connection to the first node that accepts one, and records in u why others did not. The caller
// must release the connection.
func (c *Client) acquireConn(ctx context.Context, u *UnavailableError) (*connection, error) {
	type result struct {
		node *node
		conn *connection
		err  error
	}
	waiting := c.orderedNodes()
	results := make(chan result, len(waiting))
	ctx, cancel := context.WithCancel(ctx)
	var dials sync.WaitGroup
	defer func() {
		cancel()
		dials.Wait()
		close(results)
		for r := range results {
			if r.err == nil {
				c.releaseConn(r.conn)
			}
		}
	}()
	running := 0
	dialNext := func() {
		n := waiting[0]
		waiting = waiting[1:]
		running++
		dials.Go(func() {
			conn, err := c.connect(ctx, n)
			results <- result{n, conn, err}
		})
	}
	for dialNext(); running > 0; {
		var delay <-chan time.Time
		if len(waiting) > 0 {
			delay = time.After(dialDelay)
		}
		select {
		case r := <-results:
			running--
			if r.err == nil {
				return r.conn, nil
			}
			u.recordDialError(r.node.endpoint, r.err)
			if len(waiting) > 0 && ctx.Err() == nil {
				dialNext()
			}
		case <-delay:
			dialNext()
		}
	}
	return nil, errNoConnection
}

// connect returns the node's connection if it is ready, or else a new one.
func (c *Client) connect(ctx context.Context, n *node) (*connection, error) {
	select {
	case n.dialing <- struct{}{}:
		defer func() { <-n.dialing }()
	case <-ctx.Done():
		return nil, errDialTimeout
	}
	c.mu.Lock()
	conn := n.current
	if conn != nil {
		conn.users++
	}
	c.mu.Unlock()
	if conn != nil {
		if conn.GetState() == connectivity.Ready {
			return conn, nil
		}
		c.retireConn(conn)
		c.releaseConn(conn)
	}
	dialed, err := c.dial(ctx, n.endpoint)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errors.Join(ErrClosed, dialed.Close())
	}
	n.current = &connection{ClientConn: dialed, node: n, users: 1}
	c.conns[n.current] = struct{}{}
	return n.current, nil
}

// retireConn keeps new calls off a connection that the caller holds.
func (c *Client) retireConn(conn *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.node.current == conn {
		conn.node.current = nil
	}
}

func (c *Client) releaseConn(conn *connection) {
	c.mu.Lock()
	conn.users--
	unused := conn.users == 0 && conn.node.current != conn && !c.closed
	if unused {
		delete(c.conns, conn)
	}
	c.mu.Unlock()
	if unused {
		_ = conn.Close() // fails only if it is closed already
	}
}

// dial opens a connection and waits until it is ready. gRPC hides why that failed, so the dialer and the credentials
// record it.
func (c *Client) dial(ctx context.Context, endpoint string) (*grpc.ClientConn, error) {
	cause := &identity.Obstacle{}
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(endpoint),
		grpc.WithTransportCredentials(cause.Noting(c.config.Credentials, explainHandshake)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			raw, err := c.config.Dial(ctx, endpoint)
			if op, ok := errors.AsType[*net.OpError](err); ok {
				cause.Note(op.Err) // without the address, which Attempt already has
			}
			cause.Note(err)
			return raw, err
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseSize)),
		grpc.WithUserAgent(c.config.UserAgent))
	if err != nil {
		return nil, err
	}
	conn.Connect()
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return conn, nil
		case connectivity.TransientFailure, connectivity.Shutdown:
			if err = cause.Err(); err == nil {
				err = c.explainClosed(ctx, endpoint)
			}
			return nil, errors.Join(err, conn.Close())
		case connectivity.Idle:
			conn.Connect() // it was ready and has been lost again
		case connectivity.Connecting:
		}
		if !conn.WaitForStateChange(ctx, state) {
			return nil, errors.Join(errDialTimeout, conn.Close())
		}
	}
}
