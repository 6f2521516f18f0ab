package console

import (
	"context"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// offers lists the actions that the witness would accept for a pair now.
type offers struct {
	Buttons []button
	Refusal string // why the first of the other actions is missing
}

type button struct{ Action, Label string }

// offerActions selects a pair's actions by the witness's dry runs. switchover is the verdict of ExplainPair.
func (c *Console) offerActions(ctx context.Context, p *witnessv1.Pair, switchover question) (o offers) {
	switch {
	case p.GetDrill() != nil:
		return offers{Buttons: []button{{"stop-drill", "Stop the drill"}}}
	case p.GetProcedure() != nil:
		return offers{Refusal: "A procedure is in progress."}
	}
	o.addIf(switchover.ok || switchover.waivable, button{"switchover", "Switch over"}, "No switchover", switchover)
	if p.GetPause() != nil {
		o.Buttons = append(o.Buttons, button{"resume", "Resume"})
		return o
	}
	o.Buttons = append(o.Buttons, button{"pause", "Pause"})
	addDrill := func(degree witnessv1.DrillDegree, b button, refusal string) {
		a, err := c.adminClient().ExplainDrill(ctx, &witnessv1.ExplainDrillRequest{Pair: p.GetId(), Degree: degree})
		o.addIf(err == nil && a.GetVerdict().GetOk(), b, refusal, questionOf(a.GetVerdict()))
	}
	addDrill(witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER, button{"drill", "Drill"}, "No drill")
	addDrill(witnessv1.DrillDegree_DRILL_DEGREE_PLUG, button{"pull-plug", "Drill by pulling the plug"}, "No plug drill")
	return o
}

func (o *offers) addIf(allowed bool, b button, refusal string, q question) {
	if allowed {
		o.Buttons = append(o.Buttons, b)
	} else if o.Refusal == "" && len(q.Failed) > 0 {
		o.Refusal = refusal + " now: " + q.Failed[0] + "."
	}
}
