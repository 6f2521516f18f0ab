package witnessd_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestOnlyMembersRelay: a relay can report for any host, so a node certificate alone is not enough.
func TestOnlyMembersRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		leader, other := w.waitLeader(), w.anyFollower()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		relay := func(node string) (witnessv1.RelayService_RelayClient, error) {
			conn := w.dialAs(leader, identity.Identity{Kind: identity.Node, Name: node}, w.pki)
			stream, err := witnessv1.NewRelayServiceClient(conn).Relay(ctx)
			if err != nil {
				return nil, err
			}
			if err := stream.Send(&witnessv1.RelayRequest{Node: node}); err != nil {
				return nil, err
			}
			_, err = stream.Recv()
			return stream, err
		}
		if _, err := relay("n9"); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a node that never was a member relays: %v", err)
		}
		stream, err := relay(other)
		if err != nil {
			t.Fatalf("a member does not relay: %v", err)
		}
		if _, err := w.witnessClient(leader).RemoveNode(ctx, &witnessv1.RemoveNodeRequest{Id: other}); err != nil {
			t.Fatal(err)
		}
		removed := time.Now()
		if _, err := stream.Recv(); status.Code(err) != codes.PermissionDenied || time.Since(removed) > 2*time.Second {
			t.Errorf("a removed node kept relaying for %v: %v", time.Since(removed), err)
		}
		if _, err := relay(other); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a node that was removed relays again: %v", err)
		}
	})
}
