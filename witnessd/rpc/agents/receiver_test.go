package agents

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestShortHeartbeat: agents of an earlier release send only what has changed.
func TestShortHeartbeat(t *testing.T) {
	full := func(position uint64) *witnessv1.Heartbeat {
		return &witnessv1.Heartbeat{Sequence: position, Pairs: []*witnessv1.PairReport{
			{Pair: "p", Serving: true, Engine: &witnessv1.EngineState{Position: position}},
		}}
	}
	var r receiver
	first, short := full(1), &witnessv1.Heartbeat{Sequence: 2, Same: []*witnessv1.Pulse{{Position: 2}}}
	if r.expandShort(short) == nil {
		t.Error("a short heartbeat is accepted as the first of a session")
	}
	if r.expandShort(first) != nil || r.expandShort(short) != nil || !proto.Equal(short, full(2)) || !proto.Equal(first, full(1)) {
		t.Errorf("got %v, then %v", first, short)
	}
	for name, m := range map[string]*witnessv1.Heartbeat{
		"of more instances":        {Same: make([]*witnessv1.Pulse, 2)},
		"with reports beside them": {Same: make([]*witnessv1.Pulse, 1), Pairs: first.GetPairs()},
	} {
		if r.expandShort(m) == nil {
			t.Errorf("a short heartbeat %s is accepted", name)
		}
	}
}

func TestCommitWaitLastsWhileMirrorIsAttached(t *testing.T) {
	var r receiver
	for i, e := range []*witnessv1.EngineState{
		{MirrorAttached: true, CommitWait: durationpb.New(5)}, {MirrorAttached: true}, {}, {MirrorAttached: true},
	} {
		bad := r.expandShort(&witnessv1.Heartbeat{Pairs: []*witnessv1.PairReport{{Pair: "p", Engine: e}}})
		if kept := e.GetCommitWait() != nil; bad != nil || kept != (i < 2) {
			t.Errorf("heartbeat %d: commit wait %v, refusal %v", i, e.GetCommitWait(), bad)
		}
	}
}
