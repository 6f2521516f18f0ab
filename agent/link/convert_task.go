package link

import (
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func decodeTask(m *witnessv1.TaskOrder) (protocol.TaskOrder, error) {
	if _, known := witnessv1.TaskKind_name[int32(m.GetKind())]; !known {
		return protocol.TaskOrder{}, unknownValue("task", m.GetKind())
	}
	return protocol.TaskOrder{
		Kind: protocol.TaskKind(m.GetKind()), Procedure: transport.LimitText(m.GetProcedure()), Version: m.GetVersion(),
	}, nil
}

func encodeTaskResult(r protocol.TaskResult) *witnessv1.TaskResult {
	if r == (protocol.TaskResult{}) {
		return nil
	}
	return &witnessv1.TaskResult{Error: transport.LimitText(r.Err), Order: &witnessv1.TaskOrder{
		Kind: witnessv1.TaskKind(r.Order.Kind), Procedure: transport.ToUTF8(r.Order.Procedure), Version: r.Order.Version,
	}}
}
