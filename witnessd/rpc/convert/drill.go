package convert

import (
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

func fromDrill(d *pair.Drill) *witnessv1.Drill {
	if d == nil {
		return nil
	}
	m := &witnessv1.Drill{
		Id: d.ID, Degree: witnessv1.DrillDegree(d.Degree), Step: witnessv1.DrillStep(d.Step), Home: string(d.Home),
		Writer: string(d.Writer), By: d.By, Reason: d.Reason, Started: Timestamp(d.Started),
	}
	if d.Trouble != nil {
		m.Trouble = d.Trouble.Detail
	}
	return m
}

// fromDrillTask returns a host's task in the running drill, or nil if it has none.
func fromDrillTask(r pair.Record, host pair.HostID) *witnessv1.DrillOrder {
	task := r.DrillTaskOf(host)
	if task == pair.TaskNone {
		return nil
	}
	m := &witnessv1.DrillOrder{Drill: r.Drill.ID, Task: witnessv1.DrillTask(task)}
	if task == pair.TaskFall {
		m.Silence = durationpb.New(r.Silence())
	}
	return m
}

// toDrilled converts a host's drill state.
func toDrilled(m *witnessv1.DrillState) pair.DrillReport {
	d := pair.DrillReport{
		Unable: limits.Truncate(m.GetUnable(), limits.OutputBytes),
		Drill:  limits.Truncate(m.GetDrill(), limits.IDBytes), Writing: m.GetWriting(),
		Counted: m.GetCounted(), Trouble: limits.Truncate(limits.OneLine(m.GetTrouble()), limits.OutputBytes),
		Rows: clampCount(m.GetRows()),
		Lost: clampCount(m.GetLost()), Twice: clampCount(m.GetTwice()), Loss: m.GetLoss().AsDuration(),
	}
	if outages := m.GetOutages(); len(outages) > 0 {
		d.Away = outages[0].AsDuration()
		if last := len(outages) - 1; last > 0 {
			d.Home = outages[last].AsDuration()
		}
	}
	return d
}

// clampCount limits an untrusted number to a range that can be stored.
func clampCount(n uint64) int { return int(min(n, 1<<40)) }

func fromWindow(w pair.Window) *witnessv1.DrillWindow {
	if w == (pair.Window{}) {
		return nil
	}
	return &witnessv1.DrillWindow{Degree: witnessv1.DrillDegree(w.Degree), Day: uint32(w.Day), From: uint32(w.From),
		To: uint32(w.To)}
}

func toWindow(m *witnessv1.DrillWindow) pair.Window {
	if m.GetDay() == 0 {
		return pair.Window{}
	}
	return pair.Window{Degree: pair.Degree(m.GetDegree()), Day: int(m.GetDay()), From: int(m.GetFrom()),
		To: int(m.GetTo())}
}
