package samples

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func newRound(b Bucket, pairs ...*witnessv1.Pair) *witnessv1.SampleRound {
	round := &witnessv1.SampleRound{At: timestamppb.New(b.Start()), Period: durationpb.New(Interval)}
	for _, p := range pairs {
		round.Pairs = append(round.Pairs, Measure(p))
	}
	return round
}

func expectBuckets(t *testing.T, s *Store, after Bucket, want ...Bucket) {
	t.Helper()
	var got []Bucket
	for _, round := range s.List(after, s.Pairs()) {
		got = append(got, BucketAt(round.GetAt().AsTime()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the rounds after %d are %v, want %v", after, got, want)
	}
}

func TestUnknownFiguresStayAbsent(t *testing.T) {
	up := nodetest.ServedPair("a", nodetest.Replicas)
	down := nodetest.ServedPair("a", nodetest.Silent("db1", time.Minute))
	up.GetHosts()[0].GetReport().GetEngine().CommitRate = new(float32(0)) // unlike an absent one, it is a figure
	if Measure(up).CommitRate == nil || Measure(up).FlushLag == nil || len(Measure(up).GetReplicaLagSeconds()) == 0 || Measure(down).FlushLag != nil {
		t.Fatalf("up: %v\ndown: %v", Measure(up), Measure(down))
	}
	var s Store
	want := []*witnessv1.SampleRound{newRound(1), newRound(2, down), newRound(3, up), newRound(5, down)}
	for _, round := range want {
		s.Add(round)
	}
	equal := func(a, b *witnessv1.SampleRound) bool { return proto.Equal(a, b) }
	if got := s.List(0, s.Pairs()); !slices.EqualFunc(got, want, equal) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

func TestStoreForgets(t *testing.T) {
	var s Store
	p := nodetest.ServedPair("a")
	s.Add(newRound(1000, nodetest.ServedPair("a", nodetest.Replicas), &witnessv1.Pair{Id: "removed"}))
	for _, b := range []Bucket{1001, 1003, 1000 + Count, 1002 + Count} {
		s.Add(newRound(b, p))
	}
	if len(s.pairs) != 1 || len(s.pairs[p.GetId()].replicaLag) > 0 {
		t.Error("the samples of a removed pair or replica were kept")
	}
	expectBuckets(t, &s, 0, 1003, 1000+Count, 1002+Count)
	s.DropAfter(1004)
	s.Add(newRound(1004, p))
	expectBuckets(t, &s, 1001, 1003, 1004)
}

func TestLargeFleet(t *testing.T) {
	var s Store
	for b := Bucket(1); b <= 18; b++ {
		if !s.IsDue(b) {
			continue
		}
		round := newRound(b)
		for i := range 5000 {
			round.Pairs = append(round.Pairs, &witnessv1.PairSample{Pair: fmt.Sprint(i), Health: 1})
		}
		s.Add(round)
	}
	expectBuckets(t, &s, 0, 1, 4, 7, 10) // one page
	expectBuckets(t, &s, 10, 13, 16)
}
