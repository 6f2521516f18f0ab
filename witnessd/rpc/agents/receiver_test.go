package agents

import (
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestCommitWaitLastsWhileMirrorIsAttached(t *testing.T) {
	var previous []*witnessv1.PairReport
	for i, e := range []*witnessv1.EngineState{
		{MirrorAttached: true, CommitWait: durationpb.New(5)}, {MirrorAttached: true}, {}, {MirrorAttached: true},
	} {
		reports := []*witnessv1.PairReport{{Pair: "p", Engine: e}}
		keepCommitWaits(reports, previous)
		previous = reports
		if kept := e.GetCommitWait() != nil; kept != (i < 2) {
			t.Errorf("heartbeat %d: commit wait %v", i, e.GetCommitWait())
		}
	}
}
