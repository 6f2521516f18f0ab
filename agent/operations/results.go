package operations

import (
	"context"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
)

// maxHookResults is how many results one heartbeat carries.
const maxHookResults = 4

// RestoreResults queues the reports of saved commits that the previous agent process has left.
func (r *Runner) RestoreResults(pair string) { r.saved.restore(pair) }

// ConfirmResults forgets the results up to a sequence number, which the witness has recorded.
func (r *Runner) ConfirmResults(sequence uint64) {
	r.saved.confirm(sequence)
	r.o.Results.Confirm(r.o.Instance, sequence)
}

// AddToReport fills in what a heartbeat says about orders. pair is empty if the instance is in none.
func (r *Runner) AddToReport(report *link.PairReport, pair string) {
	report.Drill = r.drill.State()
	if c := r.checkpoint.Load(); c != nil {
		report.Checkpoint = *c
	}
	if pair != "" {
		unconfirmed := r.o.Results.Unconfirmed(r.o.Instance, maxHookResults)
		report.Hooks = slices.DeleteFunc(unconfirmed, func(result hook.Result) bool {
			return result.PairID != pair // of a pair that was removed
		})
	}
	if len(report.Hooks) == 0 { // one of them may be an earlier agent process's report of lost commits
		report.Examination = r.examiner.readResult()
	}
	_, report.CanReclone = r.o.Engine.(engine.Recloner)
	_, report.CanUpgrade = r.o.Engine.(engine.Upgrader)
}

// rescueEvent marks a step that an [engine.Caretaker] took on its own, in the pair's history.
const rescueEvent = "rescue"

// RecordRescue logs a step, and saves it for the pair's history if there is a pair.
func (r *Runner) RecordRescue(ctx context.Context, file *lease.File, act engine.Action) {
	detail := engine.OneLine(act.Detail)
	if act.Err != nil {
		detail = strings.TrimSpace(detail + " " + engine.OneLine(act.Err.Error()))
		r.o.Log.ErrorContext(ctx, "rescue failed", "step", act.What, "detail", detail)
	} else {
		r.o.Log.WarnContext(ctx, "rescue", "step", act.What, "detail", detail)
	}
	if file.Pair == "" {
		return
	}
	r.o.Results.Record(hook.Result{
		Event: rescueEvent, Epoch: uint64(file.Epoch), Instance: r.o.Instance, PairID: file.Pair,
		Command: engine.OneLine(act.What), OK: act.Err == nil, Detail: detail, Took: act.Took,
	})
}
