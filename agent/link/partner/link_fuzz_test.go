package partner

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func partnerRequest(sequence uint64, says ...*witnessv1.PartnerSays) *witnessv1.LinkRequest {
	return &witnessv1.LinkRequest{Host: "db1", Start: "1", Sequence: sequence, Pairs: says}
}

// linkSeeds returns valid and invalid partner messages.
func linkSeeds() []*witnessv1.LinkRequest {
	honest := &witnessv1.PartnerSays{
		Pair: "p-1", Epoch: 4, Primary: "db1", Revision: 9, LongestLease: durationpb.New(3 * time.Second), AskLease: true,
		Engine: &witnessv1.EngineState{Running: true, Role: "primary", Commits: "held"},
	}
	long := strings.Repeat("ü", 64<<10)
	return []*witnessv1.LinkRequest{
		partnerRequest(1, honest), partnerRequest(2, honest, honest), partnerRequest(1), partnerRequest(0, honest), {},
		{Host: "db2", Start: "1", Sequence: 1}, {Host: long, Start: long, Sequence: 1 << 63},
		partnerRequest(1, &witnessv1.PartnerSays{}), partnerRequest(1, &witnessv1.PartnerSays{Pair: long}),
		partnerRequest(1, nil),
		partnerRequest(1, &witnessv1.PartnerSays{Pair: "p", Refused: long,
			Engine: &witnessv1.EngineState{Role: "x", Step: long}}),
		partnerRequest(1, &witnessv1.PartnerSays{Pair: "p", LongestLease: &durationpb.Duration{Seconds: 1 << 62}}),
		partnerRequest(1, &witnessv1.PartnerSays{Pair: "p", Lease: &durationpb.Duration{Seconds: -1, Nanos: 1 << 30}}),
	}
}

// loop stands in for the agent's loop. It echoes requests without granting anything, and records invalid ones.
type loop struct {
	mu      sync.Mutex
	invalid string
}

func (l *loop) handleRequest(
	_ context.Context, from string, says []lease.PartnerMessage,
) ([]lease.PartnerMessage, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range says {
		if from == "" || s.Pair == "" || len(s.Pair) > transport.MaxName || s.Longest < 0 || s.Longest > transport.MaxLength ||
			s.Lease < 0 || s.Lease > transport.MaxLength || len(s.Refused) > wire.MaxText || len(s.Engine.Step) > wire.MaxText {
			l.invalid = from + " says " + s.Pair
		}
	}
	return says, nil
}

// FuzzLink sends an arbitrary message twice on one stream. Only valid messages reach the agent, the stream ends
// with a meaningful code, and another link is unaffected.
func FuzzLink(f *testing.F) {
	for _, m := range linkSeeds() {
		for _, then := range []*witnessv1.LinkRequest{{}, partnerRequest(2)} {
			first, err := proto.Marshal(m)
			if err != nil {
				f.Fatal(err)
			}
			second, err := proto.Marshal(then)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(first, second)
		}
	}
	l := &loop{}
	client := serveLink(f, l)
	beside, err := client.Link(context.Background())
	if err != nil {
		f.Fatal(err)
	}
	sequence := uint64(0)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var course []*witnessv1.LinkRequest
		for _, body := range [][]byte{first, second} {
			m := &witnessv1.LinkRequest{}
			if proto.Unmarshal(body, m) != nil {
				return
			}
			course = append(course, m)
		}
		playPartner(t, client, course)
		sequence++
		late := time.AfterFunc(5*time.Second, func() { panic("the other link got no response") })
		defer late.Stop()
		if err := beside.Send(&witnessv1.LinkRequest{Host: "db3", Start: "1", Sequence: sequence}); err != nil {
			t.Fatalf("the other link was closed: %v", err)
		}
		if m, err := beside.Recv(); err != nil || m.GetSequence() != sequence {
			t.Fatalf("the other link: %v, %v", m, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.invalid != "" {
			t.Fatalf("the agent received: %.300s", l.invalid)
		}
	})
}

// serveLink is a host's partner service, and a client of it.
func serveLink(f *testing.F, l *loop) witnessv1.PartnerServiceClient {
	f.Helper()
	p := NewPartners(Options{Host: "db2", Start: "1", OnAsk: l.handleRequest,
		OnAnswer: func(string, uint64, []lease.PartnerMessage) {}})
	listener := bufconn.Listen(1 << 20)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- p.Serve(ctx, listener) }()
	conn, err := grpc.NewClient("passthrough:///db2", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		_ = conn.Close()
		cancel()
		if err := <-served; err != nil {
			f.Error(err)
		}
	})
	return witnessv1.NewPartnerServiceClient(conn)
}

func playPartner(t *testing.T, client witnessv1.PartnerServiceClient, course []*witnessv1.LinkRequest) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	stream, err := client.Link(ctx)
	if err != nil {
		t.Fatal(err)
	}
	sent := map[uint64]bool{}
	for _, m := range course {
		if stream.Send(m) != nil {
			break // closed; Recv returns the cause
		}
		sent[m.GetSequence()] = true
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if code := status.Code(err); err != nil {
			if code != codes.InvalidArgument && code != codes.ResourceExhausted || len(err.Error()) > wire.MaxText {
				t.Fatalf("the link ended with %v: %.300s", code, err.Error())
			}
			return
		}
		if !sent[m.GetSequence()] || m.GetHost() != "db2" || proto.Size(m) > transport.MaxMessage {
			t.Fatalf("answered %.300v", m)
		}
	}
}
