package convert

import (
	"reflect"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestAdviceFactsComeFromFreshReports(t *testing.T) {
	cloning := &witnessv1.PairReport{
		Engine: &witnessv1.EngineState{Step: "clone", Warnings: []*witnessv1.Warning{
			{Code: "clone_blocked"}, {Code: "binlog_incomplete"},
		}},
	}
	for fresh, want := range map[bool]protocol.AdviceFacts{
		true:  {Drained: []string{"a"}, Working: []string{"b"}, BinlogIncomplete: []string{"b"}, CloneBlocked: true},
		false: {Drained: []string{"a"}},
	} {
		got := toAdviceFacts(&witnessv1.Pair{
			Drained: []*witnessv1.HostDrain{{Host: "a"}},
			Hosts:   []*witnessv1.HostState{{Host: "a", Fresh: true}, {Host: "b", Fresh: fresh, Report: cloning}},
		})
		if !reflect.DeepEqual(got, want) {
			t.Errorf("fresh %t: got %+v, want %+v", fresh, got, want)
		}
	}
}
