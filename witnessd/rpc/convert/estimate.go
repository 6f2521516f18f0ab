package convert

import (
	"cmp"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromEstimate(e pair.Estimate) *witnessv1.Estimate {
	return &witnessv1.Estimate{
		Outage: durationpb.New(e.Outage.AtLeast), OutageOpen: e.Outage.Open,
		Loss: durationpb.New(e.Loss.AtLeast), LossOpen: e.Loss.Open,
	}
}

func fromCost(c *pair.Cost) *witnessv1.Cost {
	if c == nil {
		return nil
	}
	m := &witnessv1.Cost{
		Procedure: c.Procedure, Kind: witnessv1.ProcedureKind(c.Kind), To: string(c.To), At: Timestamp(c.At),
		Served: c.Served, Outage: durationpb.New(c.Outage), OutageMore: c.OutageMore, Loss: durationpb.New(c.Loss),
		LossMore: c.LossMore, Log: c.Log,
	}
	if c.Former != "" {
		m.Former = new(string(c.Former))
		m.Examined = new(c.Examined)
	}
	if c.Discarded != "" {
		m.Discarded = new(c.Discarded)
		m.OnlyUnlogged = new(c.OnlyUnlogged)
	}
	return m
}

// FromPrediction converts the prediction for a pair.
func FromPrediction(r pair.Record, p pair.Prediction) *witnessv1.Prediction {
	m := &witnessv1.Prediction{Pair: r.Name, Fate: witnessv1.Fate(p.Fate), Reason: string(p.Reason), Detail: p.Detail}
	switch p.Fate {
	case pair.FateServes:
		m.Host = string(r.Primary)
	case pair.FateMoves:
		m.Host = string(cmp.Or(p.To, r.Mirror))
		m.Outage = durationpb.New(p.Outage)
	case pair.FateDown, pair.FateUnknown:
	}
	return m
}
