package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const w1, w2, w3 = "w1:7401", "w2:7401", "w3:7401"

type sendFunc = func(proto.Message) error

// fixture is a client of three fake nodes.
type fixture struct {
	*nodetest.Witness
	client *client.Client
	dials  atomic.Int32
}

func withClient(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Witness: nodetest.New(t, w1, w2, w3)}
		var err error
		f.client, err = client.New(client.Config{
			Endpoints: []string{w1, w2, w3}, Credentials: insecure.NewCredentials(),
			Dial: func(ctx context.Context, endpoint string) (net.Conn, error) {
				f.dials.Add(1)
				return f.Dial(ctx, endpoint)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer f.client.Close()
		test(t, f)
	})
}

// blockUntilCanceled is a node that never responds.
func blockUntilCanceled(c nodetest.Call) error {
	<-c.Context.Done()
	return status.FromContextError(c.Context.Err()).Err()
}

func TestNew(t *testing.T) {
	plain := insecure.NewCredentials()
	c, err := client.New(client.Config{Endpoints: []string{"a:1", "[::1]:1", "a:1"}, Credentials: plain})
	if err != nil || !slices.Equal(c.Endpoints(), []string{"a:1", "[::1]:1"}) {
		t.Errorf("got %v, %v; want each endpoint once", c, err)
	}
	for _, bad := range []client.Config{
		{Credentials: plain},
		{Endpoints: []string{"a"}, Credentials: plain},
		{Endpoints: []string{"::1:7401"}, Credentials: plain},
		{Endpoints: []string{"a:1"}},
		{Endpoints: []string{"a:1"}, CertDir: t.TempDir()},
		{Endpoints: []string{"a:1"}, CertDir: t.TempDir(), Credentials: plain},
		{Endpoints: []string{"a:1"}, Credentials: plain, Timeout: -1},
	} {
		if _, err := client.New(bad); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}

func TestAnyNode(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		f.Say("ListPairs", &witnessv1.ListPairsResponse{})
		f.Freeze(w1)
		f.Kill(w2)
		start := time.Now()
		if _, err := f.client.Admin().ListPairs(t.Context(), &witnessv1.ListPairsRequest{}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > time.Second || f.client.Endpoints()[0] != w3 {
			t.Errorf("took %v, order %v; want under a second, and w3 first", took, f.client.Endpoints())
		}
	})
}

// TestRetryOfChanges checks which failures of the first node let a switchover be sent to the second.
func TestRetryOfChanges(t *testing.T) {
	fail := func(code codes.Code, reason string) func(nodetest.Call) error {
		return func(nodetest.Call) error { return nodetest.Refusal(code, reason, "detail", "remedy") }
	}
	for _, tt := range []struct {
		name    string
		first   func(nodetest.Call) error
		options []grpc.CallOption
		calls   int
		want    codes.Code
	}{
		{"no leader", fail(codes.Unavailable, "NO_LEADER"), nil, 2, codes.OK},
		{"busy", fail(codes.Unavailable, "BUSY"), nil, 2, codes.OK},
		{"transient refusal", fail(codes.Aborted, "CHANGE_UNDECIDED"), nil, 2, codes.OK},
		{"refusal", fail(codes.FailedPrecondition, "EXPOSED"), nil, 1, codes.FailedPrecondition},
		{"expected refusal", fail(codes.FailedPrecondition, "EXPOSED"), []grpc.CallOption{client.RetryOn("EXPOSED")}, 2, codes.OK},
		{"internal error", fail(codes.Internal, "INTERNAL"), nil, 1, codes.Internal},
		{"leader lost", fail(codes.Unknown, "OUTCOME_UNKNOWN"), nil, 1, codes.Unknown},
		{"connection lost", func(nodetest.Call) error { return status.Error(codes.Unavailable, "EOF") }, nil, 1, codes.Unknown},
		{"no response", blockUntilCanceled, nil, 1, codes.Unknown},
		{"no response, idempotent", blockUntilCanceled, []grpc.CallOption{client.Idempotent()}, 2, codes.OK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withClient(t, func(t *testing.T, f *fixture) {
				f.Do("Switchover", func(c nodetest.Call, send sendFunc) error {
					if len(f.Calls("Switchover")) == 1 {
						return tt.first(c)
					}
					return send(&witnessv1.SwitchoverResponse{})
				})
				_, err := f.client.Admin().Switchover(t.Context(), &witnessv1.SwitchoverRequest{}, tt.options...)
				if calls := len(f.Calls("Switchover")); status.Code(err) != tt.want || calls != tt.calls {
					t.Errorf("got %v after %d calls, want %v after %d", err, calls, tt.want, tt.calls)
				}
				u, ok := errors.AsType[*client.UnavailableError](err)
				if unknown := ok && u.OutcomeUnknown; unknown != (tt.want == codes.Unknown) {
					t.Errorf("OutcomeUnknown is %v in %#v", unknown, err)
				}
			})
		})
	}
}

func TestErrors(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		get := func(ctx context.Context) error {
			_, err := f.client.Admin().GetPair(ctx, &witnessv1.GetPairRequest{})
			return err
		}
		f.Fail("GetPair", nodetest.Refusal(codes.NotFound, "UNKNOWN_PAIR", "no such pair", "list them"))
		err := fmt.Errorf("wrapped: %w", get(t.Context()))
		if r, ok := errors.AsType[*client.RefusalError](err); !ok || r.Detail != "no such pair" || r.Remedy != "list them" ||
			client.ReasonOf(err) != witnessv1.Reason_REASON_UNKNOWN_PAIR || status.Code(err) != codes.NotFound {
			t.Errorf("got %v, want a refusal with its parts", err)
		}

		f.Fail("GetPair", nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", ""))
		err = get(t.Context())
		if u, ok := errors.AsType[*client.UnavailableError](err); !ok || !u.NoLeader || u.OutcomeUnknown || len(u.Attempts) != 3 {
			t.Errorf("got %#v, want no leader on three nodes", err)
		}

		f.Do("GetPair", func(c nodetest.Call, _ sendFunc) error { return blockUntilCanceled(c) })
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if err := get(ctx); !errors.Is(err, context.Canceled) || status.Code(err) != codes.Canceled {
			t.Errorf("got %v, want context.Canceled", err)
		}

		time.AfterFunc(time.Second, func() { _ = f.client.Close() })
		if err := get(t.Context()); !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	})
}

// TestConcurrentCalls checks that calls share one connection, and that one call's timeout does not abort the others.
func TestRemovedNodesAreTriedOnce(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		st, err := status.New(codes.Unavailable, "no longer a member").WithDetails(&errdetails.ErrorInfo{
			Reason: "NO_LEADER", Metadata: map[string]string{"no_member": "true", "do": "use w4"},
		})
		if err != nil {
			t.Fatal(err)
		}
		f.Fail("AddNode", st.Err())
		_, err = witnessv1.NewWitnessServiceClient(f.client).AddNode(t.Context(), &witnessv1.AddNodeRequest{})
		u, ok := errors.AsType[*client.UnavailableError](err)
		if calls := len(f.Calls("AddNode")); !ok || u.NoLeader || u.Remedy() != "use w4" || calls != 3 {
			t.Errorf("got %#v after %d calls, want the remedy after one call to each node", err, calls)
		}
	})
}

func TestConcurrentCalls(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		f.Do("Pause", func(_ nodetest.Call, send sendFunc) error {
			time.Sleep(2 * time.Second)
			return send(&witnessv1.PauseResponse{})
		})
		var calls sync.WaitGroup
		for range 20 {
			calls.Go(func() {
				if _, err := f.client.Admin().Pause(t.Context(), &witnessv1.PauseRequest{}); err != nil {
					t.Error(err)
				}
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := f.client.Admin().Pause(ctx, &witnessv1.PauseRequest{}); err == nil {
			t.Error("the call with a short deadline succeeded")
		}
		calls.Wait()
		if dials := f.dials.Load(); dials != 1 {
			t.Errorf("%d connections, want 1", dials)
		}
	})
}

// TestRenewedCertificate checks that a client whose certificate was revoked fails at once, and works again as soon as
// the files are replaced.
func TestRenewedCertificate(t *testing.T) {
	ca := identitytest.New(t, "house")
	user := identity.Identity{Kind: identity.User, Name: "app", Role: identity.Viewer}
	userFiles, nodeFiles := ca.Files(user, time.Hour), ca.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, time.Hour)
	if err := os.WriteFile(nodeFiles.Revoked, ca.Revoked(userFiles.Cert), 0o600); err != nil {
		t.Fatal(err)
	}
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener, credentials := identitytest.WrapListener(tcp, identitytest.Open(t, nodeFiles, identity.Node), nil)
	server := grpc.NewServer(credentials)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	c, err := client.New(client.Config{Endpoints: []string{tcp.Addr().String()}, CertDir: filepath.Dir(userFiles.Cert)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Witness().GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
	if u, ok := errors.AsType[*client.UnavailableError](err); !ok || u.Remedy() == "" {
		t.Fatalf("got %v, want a rejected certificate with a remedy", err)
	}
	ca.Replace(userFiles, user, time.Hour)
	if _, err = c.Witness().GetStatus(t.Context(), &witnessv1.GetStatusRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("got %v, want to reach the server, which has no services", err)
	}
}
