package ledger

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fromTarget encodes the default as zero, so that entries written before targets existed keep their encoding.
func fromTarget(target, byDefault time.Duration) int64 {
	if target == byDefault {
		return 0
	}
	return int64(target)
}

func fromImpact(t *pair.Impact) *logv1.Toll {
	if t == nil {
		return nil
	}
	return &logv1.Toll{OutageNs: int64(t.Outage), OutageMore: t.OutageMore, LossNs: int64(t.Loss), LossMore: t.LossMore,
		Log: t.Log, Former: string(t.Former), FormerEpoch: uint64(t.FormerEpoch), Examined: t.Examined,
		Discarded: t.Discarded, OnlyUnlogged: t.OnlyUnlogged}
}

func toImpact(m *logv1.Toll) *pair.Impact {
	if m == nil {
		return nil
	}
	return &pair.Impact{Outage: time.Duration(m.GetOutageNs()), OutageMore: m.GetOutageMore(),
		Loss: time.Duration(m.GetLossNs()), LossMore: m.GetLossMore(), Log: m.GetLog(),
		Former: pair.HostID(m.GetFormer()), FormerEpoch: protocol.Epoch(m.GetFormerEpoch()), Examined: m.GetExamined(),
		Discarded: m.GetDiscarded(), OnlyUnlogged: m.GetOnlyUnlogged()}
}

func fromCost(c *pair.Cost) *logv1.Cost {
	if c == nil {
		return nil
	}
	return &logv1.Cost{Procedure: c.Procedure, Kind: fromEnum[logv1.ProcedureKind](c.Kind, logv1.ProcedureKind_name),
		To: string(c.To), AtMs: c.At, Served: c.Served, Toll: fromImpact(&c.Impact)}
}

func (d *decoder) decodeCost(m *logv1.Cost) *pair.Cost {
	if m == nil {
		return nil
	}
	c := &pair.Cost{Procedure: m.GetProcedure(),
		Kind: toEnum[pair.ProcedureKind](d, m.GetKind(), logv1.ProcedureKind_name), To: pair.HostID(m.GetTo()),
		At: m.GetAtMs(), Served: m.GetServed()}
	if t := toImpact(m.GetToll()); t != nil {
		c.Impact = *t
	}
	return c
}
