package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func pairActions() []action {
	return []action{
		{
			Name: "switchover", Title: "Switch over", Button: "Switch over now", plan: planSwitchover,
			receipt: "The switchover was started",
			do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
				m, err := a.Switchover(ctx, &witnessv1.SwitchoverRequest{
					Pair: q.subject, Target: q.target, ExpectedEpoch: q.epoch, By: q.by, Reason: q.reason,
					AcceptWarnings: q.acceptWarnings, AcceptDiscard: q.acceptDiscard,
				})
				return actionResult{procedure: m.GetProcedure()}, err
			},
		},
		{
			Name: "pause", Title: "Pause", Button: "Pause now", Reason: true, receipt: "Automatic failover was paused",
			plan: informationalPlan("FAILOVER", func(p *witnessv1.Pair) string {
				return fmt.Sprintf("Automatic failover is turned off. %s keeps running without a write lease. If it fails, %s "+
					"is promoted only on request. The pause lasts until you resume.",
					p.GetPrimary(), p.GetMirror())
			}),
			do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
				_, err := a.Pause(ctx, &witnessv1.PauseRequest{
					Pair: q.subject, Mode: witnessv1.Mode_MODE_MANUAL, ExpectedEpoch: q.epoch, By: q.by, Reason: q.reason,
				})
				return actionResult{}, err
			},
		},
		{
			Name: "resume", Title: "Resume", Button: "Resume now", receipt: "Automatic failover was resumed",
			plan: informationalPlan("FAILOVER", func(p *witnessv1.Pair) string {
				return fmt.Sprintf("Automatic failover is turned on. Once %s has caught up, it takes over if %s fails.",
					p.GetMirror(), p.GetPrimary())
			}),
			do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
				_, err := a.Resume(ctx, &witnessv1.ResumeRequest{
					Pair: q.subject, ExpectedEpoch: q.epoch, By: q.by, Reason: q.reason,
				})
				return actionResult{}, err
			},
		},
		drillAction("drill", "Drill", witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER),
		drillAction("pull-plug", "Pull the plug of", witnessv1.DrillDegree_DRILL_DEGREE_PLUG),
		{
			Name: "stop-drill", Title: "Stop the drill of", Button: "Stop it now", receipt: "The drill was told to stop",
			plan: informationalPlan("", func(p *witnessv1.Pair) string {
				return fmt.Sprintf("A change of primary in progress finishes, and no further one starts. %s is primary now; "+
					"the drill started on %s.", p.GetPrimary(), p.GetDrill().GetHome())
			}),
			do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
				_, err := a.StopDrill(ctx, &witnessv1.StopDrillRequest{Pair: q.subject, By: q.by})
				return actionResult{}, err
			},
		},
	}
}

// informationalPlan returns the dry run of an action that is allowed whatever the verdict is.
func informationalPlan(
	verdictKind string, effect func(*witnessv1.Pair) string) func(context.Context, *Console, *confirmData,
) error {
	return func(ctx context.Context, c *Console, d *confirmData) error {
		p, err := c.explainPair(ctx, d, verdictKind)
		if err == nil {
			d.Effect = effect(p)
		}
		return err
	}
}

// explainPair reads a pair, and adds its state and the verdict of the given kind to the confirmation page.
func (c *Console) explainPair(ctx context.Context, d *confirmData, verdictKind string) (*witnessv1.Pair, error) {
	a, err := c.adminClient().ExplainPair(ctx, &witnessv1.ExplainPairRequest{Pair: d.id})
	if err != nil {
		return nil, err
	}
	for _, q := range a.GetVerdicts() {
		if q.GetAsked() == verdictKind {
			d.Question = questionOf(a.GetPair(), q)
		}
	}
	c.setPairState(d, a.GetPair())
	return a.GetPair(), nil
}

// setPairState copies a pair's state to the confirmation page.
func (c *Console) setPairState(d *confirmData, p *witnessv1.Pair) {
	view.SetAsOf([]*witnessv1.Pair{p}, c.cachedSnapshot().asOf)
	s := view.StateOf(p)
	d.Word, d.Class, d.Target, d.Epoch = s.Word, cssClass(s.Style()), p.GetMirror(), p.GetEpoch()
}

func questionOf(p *witnessv1.Pair, q *witnessv1.Verdict) question {
	return question{table.Clean(q.GetQuestion()), view.AnswerFor(p, q), view.Preconditions(q), failedPreconditions(q),
		q.GetOk(), view.NeededFlags(q)}
}

func planSwitchover(ctx context.Context, c *Console, d *confirmData) error {
	p, err := c.explainPair(ctx, d, "SWITCHOVER")
	if err != nil {
		return err
	}
	d.May = d.Question.ok || d.Question.flags != nil
	d.Accept = slices.Contains(d.Question.flags, view.AcceptWarningsFlag)
	d.Discard = slices.Contains(d.Question.flags, view.AcceptDiscardFlag)
	outcome := ", so no data is lost"
	if d.Discard {
		outcome = ", but the data that is named below is lost"
	}
	d.Effect = fmt.Sprintf("%s steps down once %s has every commit%s. Clients are disconnected "+
		"and cannot write for about a second. If the switchover fails, %s stays primary.",
		p.GetPrimary(), p.GetMirror(), outcome, p.GetPrimary())
	if p.GetPolicy().GetStrict() {
		d.Effect += " The pair is strict, so commits also wait until " + p.GetPrimary() + " has rejoined as the mirror."
	}
	for _, m := range view.Remarks(p) {
		if m.Host == d.Target {
			d.Remarks = append(d.Remarks, m)
		}
	}
	for _, one := range view.DatabasesOf(p, view.Choice{}) {
		d.Moves = append(d.Moves, one.Name)
	}
	return nil
}

// drillAction returns an action that starts a drill of the given degree.
func drillAction(name, title string, degree witnessv1.DrillDegree) action {
	return action{
		Name: name, Title: title, Button: "Start the drill now", Typed: "whose clients will lose their connections",
		receipt: "The drill was started",
		plan: func(ctx context.Context, c *Console, d *confirmData) error {
			a, err := c.adminClient().ExplainDrill(ctx, &witnessv1.ExplainDrillRequest{Pair: d.id, Degree: degree})
			if err != nil {
				return err
			}
			c.setPairState(d, a.GetPair())
			r := view.RehearsalOf(a)
			d.Effect = "This is a drill " + r.How + ": " + r.Cost + "."
			d.Steps = r.Steps
			d.Question = questionOf(a.GetPair(), a.GetVerdict())
			d.May = a.GetVerdict().GetOk()
			d.Target = a.GetPair().GetPrimary()
			return nil
		},
		do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
			m, err := a.StartDrill(ctx, &witnessv1.StartDrillRequest{
				Pair: q.subject, Degree: degree, ExpectedEpoch: q.epoch, By: q.by, Reason: q.reason,
			})
			return actionResult{procedure: m.GetDrill()}, err
		},
	}
}
