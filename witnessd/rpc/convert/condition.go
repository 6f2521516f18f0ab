package convert

import (
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromCondition(c pair.Condition) *witnessv1.Condition {
	m := &witnessv1.Condition{
		Service: witnessv1.ServiceState(c.Service), SecondWriter: string(c.SecondWriter),
		Protection: witnessv1.ProtectionState(c.Protection), Reason: string(c.Reason), Detail: c.Detail,
	}
	for _, a := range c.Activities {
		m.Activities = append(m.Activities, &witnessv1.Activity{
			Id: a.ID, Name: a.Name, Kind: witnessv1.ProcedureKind(a.Kind), Step: a.Step, WaitsFor: a.WaitsFor,
			Host: string(a.Host), FuturePrimary: string(a.FuturePrimary), Cancelable: a.Cancelable,
			Background: a.Background, StopsPrimary: a.StopsPrimary,
		})
	}
	for _, w := range c.Warnings {
		m.Warnings = append(m.Warnings, &witnessv1.Warning{
			Code: w.Code, Severity: witnessv1.Severity_SEVERITY_WARNING, Host: string(w.Host), Text: w.Text,
			Remedy: w.Remedy, Command: w.Command,
		})
	}
	return m
}

// FromModeChange returns the dry run of a pause, or of a resume if the pair is paused.
func FromModeChange(l leader.PairSnapshot) *witnessv1.Precondition {
	m := &witnessv1.Precondition{Name: "mode can be changed", Ok: true}
	if bad := pair.CheckModeChange(l.Record, l.Watch, l.Now); bad != nil {
		m.Ok = false
		m.Reason = string(bad.Reason)
		m.Detail = bad.Detail
	}
	return m
}
