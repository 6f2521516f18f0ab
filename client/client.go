package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// DefaultTimeout is used when [Config.Timeout] is zero.
const DefaultTimeout = 10 * time.Second

// Config configures a [Client]. Endpoints and either CertDir or Credentials are required.
type Config struct {
	// Endpoints are the API addresses of the nodes, as host:port. List all nodes.
	Endpoints []string
	// CertDir is a directory with a user's tls.crt, tls.key and ca.crt. See [LoadCredentials].
	CertDir string
	// Credentials secure the connections, in place of CertDir.
	Credentials credentials.TransportCredentials
	// Timeout limits a call whose context has no deadline, retries included. It is also how long WatchPairs,
	// WatchEvents and WaitProcedure go without a response before they report an error. Zero means DefaultTimeout.
	Timeout time.Duration
	// Dial opens a connection to an endpoint. Nil means TCP, without any proxy that the environment names. Host names
	// are then resolved in the background, and a reconnect uses their last known addresses.
	Dial func(ctx context.Context, endpoint string) (net.Conn, error)
	// UserAgent names the program in its requests. It is optional.
	UserAgent string
	// OnRetry, if set, is called when a node fails in the middle of a call or watch and another node is tried.
	// Concurrent calls may call it concurrently.
	OnRetry func(Attempt)
}

// Client is a connection to all nodes of one witness. It is safe for concurrent use, and keeps one connection per
// node. A node runs 32 calls and streams of a connection at once; further ones wait.
type Client struct {
	config Config
	names  *resolver.Resolver // nil if config.Dial was set

	mu      sync.Mutex
	nodes   []*node                  // in the order in which they are tried
	conns   map[*connection]struct{} // all that are open, including retired ones that are still in use
	lastErr error
	closed  bool
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// New returns a client. It connects on the first call.
func New(config Config) (*Client, error) {
	if len(config.Endpoints) == 0 {
		return nil, errors.New("no endpoint of the witness is known")
	}
	c := &Client{conns: map[*connection]struct{}{}}
	for _, endpoint := range config.Endpoints {
		if _, port, err := net.SplitHostPort(endpoint); err != nil || port == "" {
			return nil, fmt.Errorf("endpoint %q is not host:port", endpoint)
		}
		if !slices.Contains(c.Endpoints(), endpoint) {
			c.nodes = append(c.nodes, &node{endpoint: endpoint, dialing: make(chan struct{}, 1)})
		}
	}
	if config.Timeout < 0 {
		return nil, fmt.Errorf("timeout %v is negative", config.Timeout)
	}
	if (config.CertDir == "") == (config.Credentials == nil) {
		return nil, errors.New("set exactly one of CertDir and Credentials")
	}
	if config.Credentials == nil {
		var err error
		config.Credentials, err = LoadCredentials(config.CertDir)
		if err != nil {
			return nil, err
		}
	}
	if config.Dial == nil {
		c.names = resolver.New(resolver.Options{})
		config.Dial = c.names.DialTCP
	}
	if config.OnRetry == nil {
		config.OnRetry = func(Attempt) {}
	}
	config.Timeout = cmp.Or(config.Timeout, DefaultTimeout)
	c.config = config
	return c, nil
}

// Admin returns the service for pairs, procedures and events.
func (c *Client) Admin() witnessv1.AdminServiceClient { return witnessv1.NewAdminServiceClient(c) }

// Witness returns the service for the nodes of the witness.
func (c *Client) Witness() witnessv1.WitnessServiceClient {
	return witnessv1.NewWitnessServiceClient(c)
}

// Enroll returns the service for the tokens with which hosts enroll.
func (c *Client) Enroll() witnessv1.EnrollServiceClient { return witnessv1.NewEnrollServiceClient(c) }

// Endpoints returns the endpoints in the order in which the next call tries them. The last one to respond is first.
func (c *Client) Endpoints() []string {
	var endpoints []string
	for _, n := range c.orderedNodes() {
		endpoints = append(endpoints, n.endpoint)
	}
	return endpoints
}

// Rotate moves the first endpoint to the end, so that the next call starts with another node.
func (c *Client) Rotate() { c.moveToBack(c.orderedNodes()[0]) }

// LastError returns an [*UnavailableError] with the failures behind the most recent retry of any call or watch, or nil
// if there was none. It is meant for progress messages while a call is waiting.
func (c *Client) LastError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastErr
}

// Close closes all connections. Calls and watches in progress fail.
func (c *Client) Close() error {
	c.mu.Lock()
	conns := c.conns
	c.conns = nil
	c.closed = true
	c.mu.Unlock()
	c.names.Close()
	var errs []error
	for conn := range conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// setLastError stores a copy, because the call goes on changing the original.
func (c *Client) setLastError(u *UnavailableError) {
	snapshot := UnavailableError{Attempts: slices.Clone(u.Attempts), NoLeader: u.NoLeader}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastErr = &snapshot
}

func (c *Client) orderedNodes() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

func (c *Client) moveToFront(n *node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.nodes, n)
	c.nodes = slices.Insert(slices.Delete(c.nodes, i, i+1), 0, n)
}

func (c *Client) moveToBack(n *node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.nodes, n)
	c.nodes = append(slices.Delete(c.nodes, i, i+1), n)
}
