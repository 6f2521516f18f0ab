package link_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type linkServer = grpc.BidiStreamingServer[witnessv1.LinkRequest, witnessv1.LinkResponse]

// rawPartner is a scripted partner.
type rawPartner struct {
	witnessv1.UnimplementedPartnerServiceServer
	handle func(linkServer) error
}

func (r *rawPartner) Link(stream linkServer) error { return r.handle(stream) }

func (r *rawPartner) serve(n *network, address string) (stop func()) {
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	witnessv1.RegisterPartnerServiceServer(server, r)
	listener := n.listen(address)
	go func() { _ = server.Serve(listener) }()
	return server.Stop
}

// TestWrongAnswers: a lease is attributed to the host that was dialed, so any doubtful response must be rejected.
func TestWrongAnswers(t *testing.T) {
	tests := []struct {
		name   string
		answer *witnessv1.LinkResponse
		want   string
	}{
		{
			"another host", &witnessv1.LinkResponse{Host: "db3", Sequence: 1},
			`db2.example:7412 is answered by host "db3", not by db2`,
		},
		{
			"no sequence", &witnessv1.LinkResponse{Host: "db2"},
			"answer to request 0; the newest is 1, of which 0 was answered last",
		},
		{
			"to a request that was not sent", &witnessv1.LinkResponse{Host: "db2", Sequence: 2},
			"answer to request 2; the newest is 1, of which 0 was answered last",
		},
		{
			"a lease of minus one second",
			&witnessv1.LinkResponse{Host: "db2", Sequence: 1, Pairs: []*witnessv1.PartnerSays{
				{Pair: "p", Lease: durationpb.New(-time.Second)},
			}},
			"lease is -1s",
		},
		{
			"an endless lease",
			&witnessv1.LinkResponse{Host: "db2", Sequence: 1, Pairs: []*witnessv1.PartnerSays{
				{Pair: "p", Lease: &durationpb.Duration{Seconds: 1 << 62}},
			}},
			"lease is 2562047h47m16.854775807s",
		},
		{
			"a pair without an id",
			&witnessv1.LinkResponse{Host: "db2", Sequence: 1, Pairs: []*witnessv1.PartnerSays{{}}},
			"the pair's id is empty",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := newHost(t, n, "db1")
				defer a.end()
				fake := &rawPartner{handle: func(stream linkServer) error {
					if _, err := stream.Recv(); err != nil {
						return err
					}
					if err := stream.Send(tt.answer); err != nil {
						return err
					}
					<-stream.Context().Done()
					return nil
				}}
				defer fake.serve(n, "db2.example:7412")()
				a.SetPeers(map[string]string{"db2": "db2.example:7412"})
				synctest.Wait()
				a.sendRequest("db2", 1)
				expect(t, "answers", len(a.answers.all()), 0)
				states := a.states.all()
				if len(states) != 1 || states[0].Up || states[0].Reason != link.ReasonMalformed ||
					!strings.HasPrefix(states[0].Detail, tt.want) {
					t.Errorf("reported %+v, want %q", states, tt.want)
				}
			})
		})
	}
}

// dialHost opens a plain gRPC connection to a host.
func dialHost(t *testing.T, n *network, address string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithContextDialer(n.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// TestWrongRequests: each gets a descriptive error and does not reach the agent.
func TestWrongRequests(t *testing.T) {
	good := func(sequence uint64) *witnessv1.LinkRequest {
		return &witnessv1.LinkRequest{Host: "db1", Start: "s", Sequence: sequence}
	}
	pair := func(p *witnessv1.PartnerSays) *witnessv1.LinkRequest {
		r := good(1)
		r.Pairs = []*witnessv1.PartnerSays{p}
		return r
	}
	long := strings.Repeat("x", 129)
	tests := []struct {
		name     string
		requests []*witnessv1.LinkRequest
		asked    int
		code     codes.Code
		want     string
	}{
		{"empty", []*witnessv1.LinkRequest{{}}, 0, codes.InvalidArgument, "host is empty"},
		{
			"long host", []*witnessv1.LinkRequest{{Host: long, Start: "s", Sequence: 1}}, 0,
			codes.InvalidArgument, "host is 129 bytes long, more than 128",
		},
		{
			"no start", []*witnessv1.LinkRequest{{Host: "db1", Sequence: 1}}, 0,
			codes.InvalidArgument, "start is empty",
		},
		{
			"this host's own name", []*witnessv1.LinkRequest{{Host: "db2", Start: "s", Sequence: 1}}, 0,
			codes.InvalidArgument, "db2 is the name of this host",
		},
		{"no sequence", []*witnessv1.LinkRequest{good(0)}, 0, codes.InvalidArgument, "request 0 after request 0"},
		{
			"the same sequence", []*witnessv1.LinkRequest{good(4), good(4)}, 1,
			codes.InvalidArgument, "request 4 after request 4",
		},
		{
			"another host on the link",
			[]*witnessv1.LinkRequest{good(4), {Host: "db3", Start: "s", Sequence: 5}}, 1,
			codes.InvalidArgument, "the link of host db1 carries a request from db3",
		},
		{
			"too many pairs",
			[]*witnessv1.LinkRequest{
				{Host: "db1", Start: "s", Sequence: 1, Pairs: make([]*witnessv1.PartnerSays, 10_001)},
			}, 0,
			codes.InvalidArgument, "10001 pairs, more than 10000",
		},
		{"a pair without an id", []*witnessv1.LinkRequest{pair(nil)}, 0, codes.InvalidArgument, "pair's id is empty"},
		{
			"a pair with a long id", []*witnessv1.LinkRequest{pair(&witnessv1.PartnerSays{Pair: long})}, 0,
			codes.InvalidArgument, "the pair's id is 129 bytes long",
		},
		{
			"an overflowing longest lease",
			[]*witnessv1.LinkRequest{
				pair(&witnessv1.PartnerSays{Pair: "p", LongestLease: &durationpb.Duration{Seconds: 1 << 60}}),
			}, 0,
			codes.InvalidArgument, "longest lease is",
		},
		{
			"too large",
			[]*witnessv1.LinkRequest{pair(&witnessv1.PartnerSays{Pair: "p", Refused: strings.Repeat("x", 5<<20)})},
			0, codes.ResourceExhausted, "larger than max",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				b := newHost(t, n, "db2")
				defer b.end()
				conn := dialHost(t, n, b.address)
				defer conn.Close()
				stream, err := witnessv1.NewPartnerServiceClient(conn).Link(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range tt.requests {
					if err := stream.Send(r); err != nil {
						break // Recv returns the cause
					}
					synctest.Wait()
				}
				for err == nil {
					_, err = stream.Recv()
				}
				s := status.Convert(err)
				if s.Code() != tt.code || !strings.Contains(s.Message(), tt.want) {
					t.Errorf("got %v, want %v with %q", err, tt.code, tt.want)
				}
				expect(t, "asked", len(b.asked.all()), tt.asked)
				if tt.code == codes.ResourceExhausted {
					expect(t, "rejections", fmt.Sprint(b.rejections.all()), "[message]")
				}
			})
		})
	}
}

// TestTooManyLinks: a caller that opens too many streams harms only itself.
func TestTooManyLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		b := newHost(t, n, "db2")
		defer b.end()
		var refused error
		for range 33 {
			conn := dialHost(t, n, b.address)
			defer conn.Close()
			for range 8 {
				stream, err := witnessv1.NewPartnerServiceClient(conn).Link(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				answer := make(chan error, 1)
				go func() {
					_, err := stream.Recv()
					answer <- err
				}()
				synctest.Wait()
				select {
				case refused = <-answer:
				default:
				}
			}
		}
		if s := status.Convert(refused); s.Code() != codes.ResourceExhausted {
			t.Errorf("link 264: got %v, want a rejection", refused)
		}
	})
}
