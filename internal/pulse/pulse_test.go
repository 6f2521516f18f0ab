package pulse_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/internal/pulse"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Merging a later pulse into a full report reproduces the later report, if no other field changed.
func TestNothingIsLost(t *testing.T) {
	length := func(t *rapid.T, name string) *durationpb.Duration {
		if d := rapid.Int64Range(-1, int64(time.Minute)).Draw(t, name); d != 0 {
			return durationpb.New(time.Duration(d))
		}
		return nil
	}
	rapid.Check(t, func(t *rapid.T) {
		first := &witnessv1.PairReport{Pair: "p", Epoch: rapid.Uint64().Draw(t, "epoch"),
			Promise: length(t, "promise"), ServesFor: length(t, "serves for")}
		later := proto.CloneOf(first)
		later.Promise, later.ServesFor = length(t, "later promise"), length(t, "serves for later")
		if rapid.Bool().Draw(t, "engine") {
			first.Engine = &witnessv1.EngineState{Run: "1", Position: rapid.Uint64().Draw(t, "position")}
			later.Engine = &witnessv1.EngineState{Run: "1", Position: rapid.Uint64().Draw(t, "later position"),
				MirrorFlushed: rapid.Uint64().Draw(t, "flushed"), Replayed: rapid.Uint64().Draw(t, "replayed")}
		}
		if !proto.Equal(pulse.Merge(first, nil), pulse.Merge(later, nil)) {
			t.Fatalf("non-pulse fields differ between\n%v and\n%v", first, later)
		}
		if got := pulse.Merge(first, pulse.Extract(later)); !proto.Equal(got, later) {
			t.Fatalf("got  %v\nwant %v", got, later)
		}
	})
}
