package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/testenv"
)

// callAnyNode calls one node after the other until one answers.
func (f *Fleet) callAnyNode(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
	var last error
	for _, n := range f.Nodes {
		if last = n.callNode(ctx, call); last == nil {
			return nil
		}
	}
	return last
}

// Connect returns an administrator's connection to the node, for callers that poll too often to pay for a TLS handshake
// each time.
func (n *Node) Connect() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+n.API, grpc.WithTransportCredentials(n.fleet.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return n.fleet.outside.dial(ctx, "tcp", address)
		}))
}

func (n *Node) callNode(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
	conn, err := n.Connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return call(ctx, conn)
}

// Status returns the node's local status.
func (n *Node) Status(ctx context.Context) (*witnessv1.GetStatusResponse, error) {
	var s *witnessv1.GetStatusResponse
	err := n.callNode(ctx, func(ctx context.Context, c *grpc.ClientConn) error {
		var err error
		s, err = witnessv1.NewWitnessServiceClient(c).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: true})
		return err
	})
	return s, err
}

// Leader returns the leader node.
func (f *Fleet) Leader(ctx context.Context) (*Node, error) {
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		var leader string
		err := f.callAnyNode(ctx, func(ctx context.Context, c *grpc.ClientConn) error {
			r, err := witnessv1.NewWitnessServiceClient(c).GetStatus(ctx, &witnessv1.GetStatusRequest{})
			leader = r.GetLeader()
			return err
		})
		for _, n := range f.Nodes {
			if err == nil && n.ID == leader {
				return n, nil
			}
		}
	}
	return nil, errors.New("the witness has had no leader for 10 s")
}

// Get reads a pair from the leader.
func (f *Fleet) Get(ctx context.Context, pair string) (*witnessv1.Pair, error) {
	var p *witnessv1.Pair
	err := f.callAnyNode(ctx, func(ctx context.Context, c *grpc.ClientConn) error {
		r, err := witnessv1.NewAdminServiceClient(c).GetPair(ctx, &witnessv1.GetPairRequest{Pair: pair})
		p = r.GetPair()
		return err
	})
	return p, err
}

// Events reads a pair's history since the event with that sequence; 0: the newest.
func (f *Fleet) Events(ctx context.Context, pair string, after uint64) ([]*witnessv1.Event, error) {
	var events []*witnessv1.Event
	err := f.callAnyNode(ctx, func(ctx context.Context, c *grpc.ClientConn) error {
		request := &witnessv1.ListEventsRequest{Pair: pair, Limit: 100}
		if after > 0 {
			request.After = &after
		}
		r, err := witnessv1.NewAdminServiceClient(c).ListEvents(ctx, request)
		events = r.GetEvents()
		return err
	})
	return events, err
}

// Armed reports whether the record permits a failover and the leader would carry one out.
func Armed(p *witnessv1.Pair) bool {
	return p.GetRight() == witnessv1.Right_RIGHT_LEASED && p.GetFailoverReady() && p.GetProcedure() == nil
}

// WaitArmed waits until the named pairs (default: all) are armed and returns the elapsed time.
func (f *Fleet) WaitArmed(ctx context.Context, limit time.Duration, pairs ...string) (time.Duration, error) {
	if len(pairs) == 0 {
		pairs = f.opts.Pairs
	}
	began := time.Now()
	for _, name := range pairs {
		err := testenv.Poll(ctx, limit-time.Since(began), func() error {
			p, err := f.Get(ctx, name)
			return cmp.Or(err, testenv.Want(Armed(p), "right %v, %s", p.GetRight(), p.GetFailoverBlocked().GetDetail()))
		})
		if err != nil {
			return time.Since(began), fmt.Errorf("pair %s is not armed %w", name, err)
		}
	}
	return time.Since(began), nil
}

// Primary returns the host whose agent reports itself as primary, and its partner.
func (p *Pair) Primary() (primary, mirror *Host, err error) {
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		for i, h := range p.Hosts {
			if h.Probe("/primary") {
				return h, p.Hosts[1-i], nil
			}
		}
	}
	return nil, nil, fmt.Errorf("no host of pair %s has served for 10 s", p.Name)
}

// Probe reports whether the agent's HTTP endpoint returns 200, like a load balancer's health check.
func (h *Host) Probe(path string) bool { return h.ProbeStatus(path) == http.StatusOK }

// ProbeStatus returns the status code of the agent's HTTP endpoint, or 0 if it does not respond in time.
func (h *Host) ProbeStatus(path string) int {
	r, err := h.httpGet(path)
	if err != nil {
		return 0
	}
	_ = r.Body.Close()
	return r.StatusCode
}

// Metrics returns the agent's Prometheus metrics.
func (h *Host) Metrics() (string, error) {
	r, err := h.httpGet("/metrics")
	if err != nil {
		return "", fmt.Errorf("read the metrics of %s: %w", h.Name, err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	return string(text), err
}

func (h *Host) httpGet(path string) (*http.Response, error) {
	from := h.fleet.outside
	if h.hasRoot() {
		from = h.space // setup's configuration listens on loopback
	}
	client := http.Client{
		Timeout:   300 * time.Millisecond,
		Transport: &http.Transport{DialContext: from.dial, DisableKeepAlives: true},
	}
	return client.Get("http://" + h.HTTP + path)
}

// WaitCommit returns when the host acknowledged its first commit that was sent after from.
func (c *Clients) WaitCommit(ctx context.Context, h *Host, from time.Time) (at time.Time, err error) {
	err = testenv.Poll(ctx, waitTimeout, func() error {
		var ok bool
		at, ok = c.FirstOn(h.Name, from)
		return testenv.Want(ok, "%s accepts no writes", h.Name)
	})
	return at, err
}

// PlainWriters returns PerHostWriters whose every request is one short commit, for measuring downtime.
func (p *Pair) PlainWriters() []*Client {
	list := p.PerHostWriters()
	for _, c := range list {
		c.Plain = true
	}
	return list
}
