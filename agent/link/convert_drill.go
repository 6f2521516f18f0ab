package link

import (
	"github.com/witnessd/witnessd/agent/drill"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// drillOf passes an unknown task through. It is not executed, and the drill ends.
func drillOf(m *witnessv1.DrillOrder) drill.Order {
	return drill.Order{Drill: m.GetDrill(), Task: drill.Task(m.GetTask()), Silence: m.GetSilence().AsDuration()}
}

func drillState(s drill.State) *witnessv1.DrillState {
	m := &witnessv1.DrillState{
		Unable: wire.LimitText(s.Unable), Drill: wire.ToUTF8(s.Drill), Writing: s.Writing, Counted: s.Counted,
		Trouble: wire.LimitText(s.Trouble),
		Rows:    uint64(s.Result.Rows), Lost: uint64(s.Result.Lost), Twice: uint64(s.Result.Twice),
		Loss: wire.EncodeDuration(s.Result.Loss),
	}
	for _, o := range s.Result.Outages {
		m.Outages = append(m.Outages, wire.EncodeDuration(o))
	}
	return m
}
