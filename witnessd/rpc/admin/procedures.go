package admin

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// GetProcedure returns a running or finished procedure.
func (s *Service) GetProcedure(
	ctx context.Context, req *witnessv1.GetProcedureRequest,
) (*witnessv1.GetProcedureResponse, error) {
	state, err := s.readProcedure(ctx, req.GetProcedure())
	if err != nil {
		return nil, err
	}
	return &witnessv1.GetProcedureResponse{State: state}, nil
}

// WatchProcedure streams a procedure's progress until it has an outcome, across leader changes (rule R13).
func (s *Service) WatchProcedure(
	req *witnessv1.WatchProcedureRequest, stream grpc.ServerStreamingServer[witnessv1.WatchProcedureResponse],
) error {
	step := witnessv1.ProcedureStep(-1)
	waits := ""
	return s.pollLedger(stream.Context(), func(bool) (bool, error) {
		state, err := s.readProcedure(stream.Context(), req.GetProcedure())
		if err != nil {
			return true, err
		}
		finished := state.GetOutcome() != nil
		if !finished && state.GetProcedure().GetStep() == step && state.GetWaitsFor() == waits {
			return false, nil
		}
		step = state.GetProcedure().GetStep()
		waits = state.GetWaitsFor()
		return finished, stream.Send(&witnessv1.WatchProcedureResponse{State: state})
	})
}

// CancelOperation ends a running procedure or drill.
func (s *Service) CancelOperation(
	ctx context.Context, req *witnessv1.CancelOperationRequest,
) (*witnessv1.CancelOperationResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.CancelRequest{
		ID: req.GetOperation(), By: req.GetBy(), Reason: req.GetReason(),
	})
	if r, _ := s.FindRecord(req.GetPair()); apierr.ReasonOf(err) == pair.ReasonNoProcedure {
		if commands := s.listCancelCommands(r); commands != nil {
			err = s.Refuse(&pair.Refusal{Reason: pair.ReasonNoProcedure, Do: strings.Join(commands, "; "),
				Detail: "nothing was canceled, because what is scheduled for pair " + r.Name + " has not started"}, r.Name)
		}
	}
	if err != nil {
		return nil, err
	}
	return &witnessv1.CancelOperationResponse{Pair: m}, nil
}

// readProcedure finds a procedure in its pair's record or, if others have followed it, in the history.
func (s *Service) readProcedure(ctx context.Context, id string) (*witnessv1.ProcedureState, error) {
	unknown := s.Refuse(&pair.Refusal{Reason: pair.ReasonNoProcedure,
		Detail: "procedure " + id + " is not known", Do: "see the pair's events"}, "")
	if id == "" {
		return nil, unknown
	}
	if err := s.Group.Read(ctx); err != nil {
		return nil, s.ToStatus(err, "")
	}
	record, ended := s.procedureOf(id)
	if record.ID == "" || !s.CanAccess(backend.CallerOf(ctx), record.ID) {
		return nil, unknown
	}
	m := &witnessv1.ProcedureState{Pair: string(record.ID), PairName: record.Name, AsOf: s.asOf(false)}
	switch {
	case record.Procedure != nil && record.Procedure.ID == id:
		m.Procedure = convert.FromProcedure(record.Procedure)
		live, err := s.readPair(ctx, string(record.ID))
		if err != nil {
			return nil, err
		}
		if p := live.Record.Procedure; p != nil && p.ID == id {
			m.Procedure = convert.FromProcedure(p) // consistent with WaitsFor
		}
		m.Step, m.WaitsFor = describeStep(live, id)
	case record.Last != nil && record.Last.Procedure.ID == id:
		m.Outcome = convert.FromOutcome(record.Last)
		m.Procedure = m.Outcome.GetProcedure()
	case ended.Fact.Kind != "":
		m.Procedure = &witnessv1.Procedure{Id: id, Target: string(ended.Fact.Host), By: ended.Fact.By}
		m.Outcome = &witnessv1.Outcome{Procedure: m.Procedure, Detail: ended.Fact.Cause, Ended: convert.Timestamp(ended.At),
			Done: ended.Fact.Kind != pair.FactProcedureFailed}
	default:
		return nil, unknown
	}
	return m, nil
}

// procedureOf finds the pair of a procedure, and the event of its end if there is one.
func (s *Service) procedureOf(id string) (record pair.Record, ended ledger.Event) {
	for r := range s.Ledger.All() {
		if (r.Procedure != nil && r.Procedure.ID == id) || (r.Last != nil && r.Last.Procedure.ID == id) {
			return r, ended
		}
	}
	for _, e := range s.Ledger.Events(ledger.EventFilter{}) {
		if e.Fact.Procedure != id {
			continue
		}
		record, _ = s.Ledger.Pair(e.Fact.Pair)
		switch e.Fact.Kind {
		case pair.FactProcedureDone, pair.FactProcedureFailed, pair.FactRemoved:
			ended = e
		default:
		}
	}
	return record, ended
}

// describeStep returns a procedure's step and what that waits for, with the progress of a clone.
func describeStep(l leader.PairSnapshot, id string) (step, waitsFor string) {
	p := l.Record.Procedure
	if p == nil || p.ID != id {
		return "", ""
	}
	a := pair.ConditionOf(l.Record, l.Watch, l.Now, nil).Activities[0]
	if p.Step != pair.StepClone {
		return a.Step, a.WaitsFor
	}
	shown, _ := l.Watch.Host(&l.Record, a.Host, l.Now).Current().Shown.(*witnessv1.PairReport)
	return a.Step, strings.TrimSuffix(a.WaitsFor+": "+shown.GetEngine().GetStep(), ": ")
}
