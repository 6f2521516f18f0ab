package link

import (
	"github.com/witnessd/witnessd/agent/link/internal/wire"
	"github.com/witnessd/witnessd/internal/task"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func decodeTask(m *witnessv1.TaskOrder) (task.Order, error) {
	if _, known := witnessv1.TaskKind_name[int32(m.GetKind())]; !known {
		return task.Order{}, unknownValue("task", m.GetKind())
	}
	return task.Order{
		Kind: task.Kind(m.GetKind()), Procedure: wire.LimitText(m.GetProcedure()), Version: m.GetVersion(),
	}, nil
}

func encodeTaskResult(r task.Result) *witnessv1.TaskResult {
	if r == (task.Result{}) {
		return nil
	}
	return &witnessv1.TaskResult{Error: wire.LimitText(r.Err), Order: &witnessv1.TaskOrder{
		Kind: witnessv1.TaskKind(r.Order.Kind), Procedure: wire.ToUTF8(r.Order.Procedure), Version: r.Order.Version,
	}}
}
