package admin

import (
	"context"
	"fmt"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/internal/apierr"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Reclone replaces the data of the mirror or a replica.
func (s *Service) Reclone(ctx context.Context, req *witnessv1.RecloneRequest) (*witnessv1.RecloneResponse, error) {
	if bad := apierr.RequireSupport(s.Ledger.SupportsMaintenance(), "pair reclone"); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.RecloneRequest{
		Host: pair.HostID(req.GetHost()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RecloneResponse{Pair: m, Procedure: procedure}, nil
}

// Upgrade starts a major upgrade.
func (s *Service) Upgrade(ctx context.Context, req *witnessv1.UpgradeRequest) (*witnessv1.UpgradeResponse, error) {
	if bad := apierr.RequireSupport(s.Ledger.SupportsMaintenance(), "pair upgrade"); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.UpgradeRequest{
		UpgradeOptions: pair.UpgradeOptions{Version: req.GetVersion(), CheckOnly: req.GetCheckOnly(), Hold: req.GetHold()},
		By:             req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.UpgradeResponse{Pair: m, Procedure: procedure}, nil
}

// DecideUpgrade continues an upgrade or rolls it back.
func (s *Service) DecideUpgrade(
	ctx context.Context, req *witnessv1.DecideUpgradeRequest,
) (*witnessv1.DecideUpgradeResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.DecideUpgradeRequest{
		Procedure: req.GetProcedure(), Rollback: req.GetRollback(), By: req.GetBy(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.DecideUpgradeResponse{Pair: m}, nil
}

// maintenanceWaitsFor is waitsFor for the steps of reclones and upgrades.
func maintenanceWaitsFor(l arbiter.PairSnapshot) string {
	r, p := l.Record, l.Record.Procedure
	switch p.Step {
	case pair.StepCheck:
		return fmt.Sprintf("every host checks the upgrade to version %d", p.Upgrade.Version)
	case pair.StepConvert:
		return fmt.Sprintf("%s stops and converts its data", r.Primary)
	case pair.StepConfirm:
		return fmt.Sprintf("%s stays stopped until: witnessctl pair upgrade %s --continue (or --rollback)", r.Primary, r.Name)
	case pair.StepOpen:
		return fmt.Sprintf("%s starts accepting writes with version %d", r.Primary, p.Upgrade.Version)
	case pair.StepRollback:
		return fmt.Sprintf("%s returns to the old version", r.Primary)
	case pair.StepClone:
		host := p.Target
		if p.Kind == pair.KindUpgrade {
			host = r.Mirror
		}
		report, _, _ := l.Watch.SeenOf(r, host, l.Now)
		shown, _ := report.Shown.(*witnessv1.PairReport)
		return strings.TrimSuffix(fmt.Sprintf("%s is being cloned: %s", host, shown.GetEngine().GetStep()), ": ")
	case pair.StepArm:
		return fmt.Sprintf("%s catches up", r.Mirror)
	default:
		return p.Step.String()
	}
}
