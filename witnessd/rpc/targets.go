package rpc

import (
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
	return &witnessv1.Cost{
		Procedure: c.Procedure, Kind: witnessv1.ProcedureKind(c.Kind), To: string(c.To), At: timestamp(c.At),
		Served: c.Served, Outage: durationpb.New(c.Outage), OutageMore: c.OutageMore, Loss: durationpb.New(c.Loss),
		LossMore: c.LossMore, Log: c.Log,
	}
}

// checkPolicySupport refuses custom targets and drill windows until every node can read them.
func (a adminService) checkPolicySupport(p pair.Policy) *pair.Refusal {
	switch {
	case p.Drills != (pair.Window{}) && !a.ledger.Drills():
		return a.tooOld(false, "drills")
	case p.Targets == pair.DefaultTargets():
		return nil
	}
	return a.tooOld(a.ledger.Shares(), "RTO and RPO targets")
}
