package ledger

import (
	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromDrill(d *pair.Drill) *logv1.Drill {
	if d == nil {
		return nil
	}
	return &logv1.Drill{
		Id: d.ID, Degree: fromEnum[logv1.DrillDegree](d.Degree, logv1.DrillDegree_name),
		Step: fromEnum[logv1.DrillStep](d.Step, logv1.DrillStep_name), Epoch: uint64(d.Epoch), Home: string(d.Home),
		Writer: string(d.Writer), By: d.By, Reason: d.Reason, StartedMs: d.Started, Trouble: fromTrouble(d.Trouble),
		AcceptDiscard: d.AcceptDiscard,
	}
}

func (d *decoder) decodeDrill(m *logv1.Drill) *pair.Drill {
	if m == nil {
		return nil
	}
	return &pair.Drill{
		ID: m.GetId(), Degree: toEnum[pair.Degree](d, m.GetDegree(), logv1.DrillDegree_name),
		Step: toEnum[pair.DrillStep](d, m.GetStep(), logv1.DrillStep_name), Epoch: protocol.Epoch(m.GetEpoch()),
		Home: pair.HostID(m.GetHome()), Writer: pair.HostID(m.GetWriter()), By: m.GetBy(), Reason: m.GetReason(),
		Started: m.GetStartedMs(), Trouble: toTrouble(m.GetTrouble()), AcceptDiscard: m.GetAcceptDiscard(),
	}
}

func fromTrouble(t *pair.DrillFailure) *logv1.Trouble {
	if t == nil {
		return nil
	}
	return &logv1.Trouble{Reason: string(t.Reason), Detail: t.Detail}
}

func toTrouble(m *logv1.Trouble) *pair.DrillFailure {
	if m == nil {
		return nil
	}
	return &pair.DrillFailure{Reason: pair.Reason(m.GetReason()), Detail: m.GetDetail()}
}

func fromWindow(w pair.Window) *logv1.DrillWindow {
	if w == (pair.Window{}) {
		return nil
	}
	return &logv1.DrillWindow{Degree: fromEnum[logv1.DrillDegree](w.Degree, logv1.DrillDegree_name), Day: uint32(w.Day),
		From: uint32(w.From), To: uint32(w.To)}
}

func (d *decoder) decodeWindow(m *logv1.DrillWindow) pair.Window {
	return pair.Window{Degree: toEnum[pair.Degree](d, m.GetDegree(), logv1.DrillDegree_name), Day: int(m.GetDay()),
		From: int(m.GetFrom()), To: int(m.GetTo())}
}
