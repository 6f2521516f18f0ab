// Package endpoints keeps programs working that were written for the former client library.
//
// Deprecated: Use [github.com/witnessd/witnessd/client].
package endpoints

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/internal/cli/rpcerror"
)

const (
	// noTimeout stands for none: a call of this package is limited only by its context.
	noTimeout = 100 * 365 * 24 * time.Hour
	// openTimeout limits the opening of a stream by a Conn.
	openTimeout = 3 * time.Second
)

// Options is the former [client.Config].
type Options struct {
	Addresses   []string
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	Report      func(text string)
	Credentials credentials.TransportCredentials
}

func (o Options) newClient(timeout time.Duration) (*client.Client, error) {
	config := client.Config{
		Endpoints: o.Addresses, Dial: o.Dial, Credentials: o.Credentials, Timeout: timeout, UserAgent: "witnessctl",
	}
	if o.Credentials == nil { // accepted by New, which some programs use only to check addresses
		config.Credentials = credentials.NewTLS(nil)
	}
	if o.Report != nil {
		config.OnRetry = func(a client.Attempt) { o.Report(rpcerror.Retry(a)) }
	}
	return client.New(config)
}

// Set is the former [client.Client].
type Set struct{ client *client.Client }

// New is the former [client.New].
func New(o Options) (*Set, error) {
	c, err := o.newClient(noTimeout)
	if err != nil {
		return nil, err
	}
	return &Set{c}, nil
}

// Addresses is the former [client.Client.Endpoints].
func (s *Set) Addresses() []string { return s.client.Endpoints() }

// Next is the former [client.Client.Rotate].
func (s *Set) Next() { s.client.Rotate() }

// Trying is the text of [client.Client.LastError].
func (s *Set) Trying() string { return rpcerror.Last(s.client) }

// Close is [client.Client.Close].
func (s *Set) Close() error { return s.client.Close() }

// Call is a call that may be repeated. Reads marks one that changes nothing; Again is the former [client.RetryOn].
type Call struct {
	Do    func(context.Context, grpc.ClientConnInterface) error
	Reads bool
	Again []string
}

// Call makes the calls of c.Do with the [client.Idempotent] option.
func (s *Set) Call(ctx context.Context, c Call) error {
	return convert(c.Do(ctx, idempotentConn{s.client, c.Again}), c.Reads)
}

type idempotentConn struct {
	*client.Client
	retryOn []string
}

func (c idempotentConn) Invoke(ctx context.Context, method string, request, reply any, how ...grpc.CallOption) error {
	how = append([]grpc.CallOption{client.Idempotent(), client.RetryOn(c.retryOn...)}, how...)
	return c.Client.Invoke(ctx, method, request, reply, how...)
}

// Conn is the former [client.Client] for concurrent use.
type Conn struct {
	client *client.Client
	err    error // from client.New
	reads  func(request any) bool
}

// NewConn is the former [client.New]. reads reports whether a request changes nothing.
func NewConn(o Options, reads func(request any) bool) *Conn {
	c, err := o.newClient(openTimeout)
	return &Conn{client: c, err: err, reads: reads}
}

// Invoke is [client.Client.Invoke] with the [client.Idempotent] option.
func (c *Conn) Invoke(ctx context.Context, method string, request, reply any, how ...grpc.CallOption) error {
	if c.err != nil {
		return c.err
	}
	ctx, cancel := context.WithTimeout(ctx, noTimeout)
	defer cancel()
	return convert(idempotentConn{Client: c.client}.Invoke(ctx, method, request, reply, how...), c.reads(request))
}

// NewStream is [client.Client.NewStream].
func (c *Conn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, how ...grpc.CallOption,
) (stream grpc.ClientStream, err error) {
	if c.err != nil {
		return nil, c.err
	}
	stream, err = c.client.NewStream(ctx, desc, method, how...)
	return stream, convert(err, true)
}

// Close is [client.Client.Close].
func (c *Conn) Close() error {
	if c.client == nil {
		return nil
	}
	return c.client.Close()
}

// Patience is the former [client.WatchOptions].
type Patience struct{ Quiet, Lost time.Duration }

// Stream is the former [client.Stream].
type Stream[M any] struct {
	Open  func(context.Context, grpc.ClientConnInterface) (grpc.ServerStreamingClient[M], error)
	Each  func(*M) (done bool, err error)
	Whole bool
}

// Follow is the former [client.Watch].
func Follow[M any](ctx context.Context, s *Set, p Patience, what Stream[M]) error {
	options := client.WatchOptions{IdleTimeout: p.Quiet, UnavailableTimeout: p.Lost}
	stream := client.Stream[M]{Open: what.Open, Handle: what.Each, Finite: what.Whole}
	return convert(client.Watch(ctx, s.client, options, stream), true)
}

// Refusal is the former [client.RefusalError]. Do is its Remedy, and Doubt its OutcomeUnknown.
type Refusal struct {
	Endpoint, Reason, Detail, Do string
	Metadata                     map[string]string
	Doubt                        bool
}

// Error is [client.RefusalError.Error].
func (r *Refusal) Error() string {
	return (&client.RefusalError{Reason: r.Reason, Detail: r.Detail, Remedy: r.Do}).Error()
}

// Unanswered is the former [client.UnavailableError].
type Unanswered struct {
	Tries           []Try
	NoLeader, Doubt bool
}

// Try is the former [client.Attempt].
type Try struct{ Endpoint, Why, Do string }

// Error is [client.UnavailableError.Error].
func (u *Unanswered) Error() string { return u.current().Error() }

// Do is the former [client.UnavailableError.Remedy].
func (u *Unanswered) Do() string { return u.current().Remedy() }

func (u *Unanswered) current() *client.UnavailableError {
	current := &client.UnavailableError{}
	for _, t := range u.Tries {
		current.Attempts = append(current.Attempts, client.Attempt{Endpoint: t.Endpoint, Detail: t.Why, Remedy: t.Do})
	}
	return current
}

// Interrupted is the former [client.CanceledError].
type Interrupted struct{ Doubt bool }

// Error returns "interrupted".
func (*Interrupted) Error() string { return "interrupted" }

// Failure describes an error, and explains a node's internal error or a method that the node lacks.
func Failure(err error) string { return rpcerror.Describe(err) }

// Remedy returns what to do about the errors that Failure explains, and "" for any other.
func Remedy(err error) string { return rpcerror.Remedy(err) }

// convert turns an error of package client into this package's type for it.
func convert(err error, readOnly bool) error {
	if e, ok := errors.AsType[*client.RefusalError](err); ok {
		return &Refusal{Endpoint: e.Endpoint, Reason: e.Reason, Detail: e.Detail, Do: e.Remedy, Metadata: e.Metadata,
			Doubt: e.OutcomeUnknown && !readOnly}
	}
	if e, ok := errors.AsType[*client.UnavailableError](err); ok {
		u := &Unanswered{NoLeader: e.NoLeader, Doubt: e.OutcomeUnknown && !readOnly}
		for _, a := range e.Attempts {
			u.Tries = append(u.Tries, Try{Endpoint: a.Endpoint, Why: a.Detail, Do: a.Remedy})
		}
		return u
	}
	if e, ok := errors.AsType[*client.CanceledError](err); ok {
		return &Interrupted{Doubt: e.OutcomeUnknown && !readOnly}
	}
	return err
}
