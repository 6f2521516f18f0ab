package endpoints

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestFormerBehavior checks that the wrappers still resend changes and return this package's error types.
func TestFormerBehavior(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.New(t, "w1:1", "w2:1")
		w.Do("Pause", func(c nodetest.Call, _ func(proto.Message) error) error {
			if c.Node == "w1:1" {
				return nodetest.Refusal(codes.Unknown, "OUTCOME_UNKNOWN", "the leader was lost", "")
			}
			return nodetest.Refusal(codes.Aborted, "STALE_EPOCH", "too late", "read it again")
		})
		w.Say("WatchEvents", &witnessv1.WatchEventsResponse{})
		options := Options{Addresses: []string{"w1:1", "w2:1"}, Dial: w.Dial, Credentials: insecure.NewCredentials()}
		set, err := New(options)
		if err != nil {
			t.Fatal(err)
		}
		defer set.Close()
		conn := NewConn(options, func(any) bool { return false })
		defer conn.Close()
		pause := func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := witnessv1.NewAdminServiceClient(conn).Pause(ctx, &witnessv1.PauseRequest{})
			return err
		}
		for _, err := range []error{set.Call(t.Context(), Call{Do: pause}), pause(t.Context(), conn)} {
			if r, ok := errors.AsType[*Refusal](err); !ok || !r.Doubt || r.Error() != "too late (STALE_EPOCH); read it again" {
				t.Errorf("got %#v, want a Refusal with Doubt", err)
			}
		}

		stream := Stream[witnessv1.WatchEventsResponse]{
			Open: func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[witnessv1.WatchEventsResponse], error) {
				return witnessv1.NewAdminServiceClient(conn).WatchEvents(ctx, &witnessv1.WatchEventsRequest{})
			},
			Each: func(*witnessv1.WatchEventsResponse) (bool, error) { return true, nil },
		}
		patience := Patience{Quiet: time.Second, Lost: time.Minute}
		if err := Follow(t.Context(), set, patience, stream); err != nil {
			t.Error(err)
		}
		w.Kill("w1:1")
		w.Kill("w2:1")
		err = Follow(t.Context(), set, patience, stream)
		if u, ok := errors.AsType[*Unanswered](err); !ok || len(u.Tries) != 2 {
			t.Errorf("got %#v, want Unanswered with two tries", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := set.Call(ctx, Call{Do: pause}); !errors.As(err, new(*Interrupted)) {
			t.Errorf("got %#v, want Interrupted", err)
		}
	})
}
