package whole

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/agent"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// These tests are rule R31. A test cannot take an agent's memory back, so it sends the heartbeat that the agent would
// have sent between the snapshot and the revert.

const forgottenSequence = 10_000

func TestWitnessRevealsRevert(t *testing.T) {
	testRevert(t, func(p *scenarioRun) string { return p.nodes[0].id + ":7401" },
		func(ctx context.Context, conn *grpc.ClientConn, hello *witnessv1.SessionRequest) error {
			stream, err := witnessv1.NewAgentServiceClient(conn).Session(ctx)
			if err != nil {
				return err
			}
			return errors.Join(stream.Send(hello), stream.Send(&witnessv1.SessionRequest{
				Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: &witnessv1.Heartbeat{Sequence: forgottenSequence}},
			}))
		})
}

func TestPartnerRevealsRevert(t *testing.T) {
	testRevert(t, func(p *scenarioRun) string { return p.b.name + linkPort },
		func(ctx context.Context, conn *grpc.ClientConn, hello *witnessv1.SessionRequest) error {
			stream, err := witnessv1.NewPartnerServiceClient(conn).Link(ctx)
			if err != nil {
				return err
			}
			return stream.Send(&witnessv1.LinkRequest{
				Host: hello.GetHello().GetHost(), Start: hello.GetHello().GetStart(), Sequence: forgottenSequence,
			})
		})
}

// testRevert expects that the primary stops, that the mirror takes over, and that the reverted host rejoins.
func testRevert(t *testing.T, address func(*scenarioRun) string,
	send func(context.Context, *grpc.ClientConn, *witnessv1.SessionRequest) error,
) {
	testScenario(t, func(p *scenarioRun) {
		conn, err := grpc.NewClient("passthrough:///"+address(p), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
				return dial(ctx, p.net.Host(p.a.name), to)
			}))
		if err != nil {
			p.t.Fatal(err)
		}
		defer conn.Close()
		p.a.tap.mu.Lock()
		hello := p.a.tap.hello
		p.a.tap.mu.Unlock()
		if err := send(p.t.Context(), conn, hello); err != nil {
			p.t.Fatal(err)
		}
		p.waitUntil("the agent exits", time.Second, func() bool { return len(p.a.ended) > 0 })
		if p.a.stopAgent(); !errors.Is(p.a.err, agent.ErrReverted) {
			p.t.Fatalf("the agent ended with %v", p.a.err)
		}
		p.a.err = nil
		p.a.startAgent()
		p.untilOpen(p.b, 10*time.Second)
		p.untilArmed(p.before.GetName(), 30*time.Second)
	})
}
