package client_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/client"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestWatchEvents checks that each event arrives once although one node freezes and the next one fails.
func TestWatchEvents(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		f.Do("WatchEvents", func(c nodetest.Call, send sendFunc) error {
			after := c.Request.(*witnessv1.WatchEventsRequest).GetAfter()
			m := &witnessv1.WatchEventsResponse{Events: []*witnessv1.Event{{Sequence: after}, {Sequence: after + 1}}}
			if c.Node == w3 {
				m.Missed, m.Events = true, []*witnessv1.Event{{Sequence: 9}}
			}
			if err := send(m); err != nil || c.Node == w2 {
				return status.Error(codes.Unavailable, "lost")
			}
			return blockUntilCanceled(c)
		})
		request := &witnessv1.WatchEventsRequest{After: new(uint64(4))}
		var got []uint64
		for event, err := range f.client.WatchEvents(t.Context(), request) {
			if err != nil && !errors.Is(err, client.ErrEventsMissed) {
				t.Fatal(err)
			}
			if got = append(got, event.GetSequence()); len(got) == 4 {
				break
			}
		}
		if want := []uint64{5, 6, 0, 9}; !slices.Equal(got, want) || request.GetAfter() != 4 {
			t.Errorf("got %v and After %d, want %v (0 is the gap) and an unchanged request", got, request.GetAfter(), want)
		}
	})
}

// TestWatchPairs checks that only complete lists are yielded, that an outage is reported, and that the list is rebuilt
// after it.
func TestWatchPairs(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		pairs := func(names ...string) (list []*witnessv1.Pair) {
			for _, name := range names {
				list = append(list, &witnessv1.Pair{Id: "id-" + name, Name: name})
			}
			return list
		}
		f.Say("WatchPairs",
			&witnessv1.WatchPairsResponse{Reset_: true, Pairs: pairs("c", "b")},
			&witnessv1.WatchPairsResponse{Complete: true, Pairs: pairs("a")},
			&witnessv1.WatchPairsResponse{Complete: true, Removed: []string{"id-b"}})
		var got []string
		for list, err := range f.client.WatchPairs(t.Context(), &witnessv1.WatchPairsRequest{}) {
			var names []string
			for _, pair := range list {
				names = append(names, pair.GetName())
			}
			switch {
			case errors.As(err, new(*client.UnavailableError)):
				names = []string{"outage"}
				f.Say("WatchPairs", &witnessv1.WatchPairsResponse{Reset_: true, Complete: true, Pairs: pairs("d")})
			case err != nil:
				names = []string{client.ReasonOf(err).String()}
			case len(got) == 1:
				f.Do("WatchPairs", func(c nodetest.Call, _ sendFunc) error { return blockUntilCanceled(c) })
			case len(got) == 3:
				f.Fail("WatchPairs", nodetest.Refusal(codes.PermissionDenied, "PERMISSION_DENIED", "no", ""))
			}
			got = append(got, strings.Join(names, ","))
		}
		if want := []string{"a,b,c", "a,c", "outage", "d", "REASON_PERMISSION_DENIED"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestWaitProcedure checks that a step that is longer than every timeout is not taken for an outage.
func TestWaitProcedure(t *testing.T) {
	withClient(t, func(t *testing.T, f *fixture) {
		end := time.Now().Add(time.Minute)
		f.Do("WatchProcedure", func(c nodetest.Call, send sendFunc) error {
			state := &witnessv1.ProcedureState{}
			if time.Now().After(end) {
				state.Outcome = &witnessv1.Outcome{Done: true}
			}
			return errors.Join(send(&witnessv1.WatchProcedureResponse{State: state}), blockUntilCanceled(c))
		})
		if outcome, err := f.client.WaitProcedure(t.Context(), "p"); err != nil || !outcome.GetDone() {
			t.Errorf("got %v, %v; want a successful outcome", outcome, err)
		}
	})
}
