package cli

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Timeouts for watching a procedure or campaign. They end only the watch, never the operation.
const (
	procedureIdleTimeout  = 3 * time.Second
	procedureWatchTimeout = time.Minute
)

// procedureWatcher holds the state of watchProcedure.
type procedureWatcher struct {
	run     *runner
	what    string
	start   time.Time               // when the procedure started, on this machine's clock
	step    string                  // the name of the last step that was printed
	until   witnessv1.ProcedureStep // ends the watch, unless it is unspecified
	shown   bool
	status  atomic.Pointer[string] // text of the progress line
	outcome *witnessv1.Outcome
	last    *witnessv1.WatchProcedureResponse
}

// followProcedure is watchProcedure, followed by the command's result.
func (r *runner) followProcedure(ctx context.Context, id, what string, started bool) error {
	return r.limitWait(ctx, what, "witnessctl procedure wait "+id, func(limited context.Context) error {
		w, err := r.watchProcedure(limited, id, what, started)
		if err != nil {
			return err
		}
		return w.reportOutcome(ctx)
	})
}

// reportOutcome prints the result, and returns an error unless the procedure was done.
func (w *procedureWatcher) reportOutcome(ctx context.Context) error {
	if !w.outcome.GetDone() {
		return errors.Join(w.printResult(ctx), &notDoneError{w.outcome})
	}
	return w.printResult(ctx)
}

// watchProcedure prints the steps of a procedure until it finishes, and reconnects if a node fails. started means
// that the procedure is known to exist, so that a refusal concerns only the watch.
func (r *runner) watchProcedure(ctx context.Context, id, what string, started bool) (*procedureWatcher, error) {
	return r.watchUntilStep(ctx, id, what, started, witnessv1.ProcedureStep_PROCEDURE_STEP_UNSPECIFIED)
}

// watchUntilStep is watchProcedure, but also returns, without an outcome, when the procedure is at the given step.
func (r *runner) watchUntilStep(
	ctx context.Context, id, what string, started bool, until witnessv1.ProcedureStep,
) (*procedureWatcher, error) {
	nodes, err := r.apiClient()
	if err != nil {
		return nil, err
	}
	w := &procedureWatcher{run: r, what: what, start: clock.Now(), until: until}
	text := "waiting for the witness"
	w.status.Store(&text)
	stop := r.progress.Start(func() string { return *w.status.Load() })
	err = client.Watch(ctx, nodes,
		client.WatchOptions{IdleTimeout: procedureIdleTimeout, UnavailableTimeout: procedureWatchTimeout},
		client.Stream[witnessv1.WatchProcedureResponse]{
			Open:   adminStream(witnessv1.AdminServiceClient.WatchProcedure, &witnessv1.WatchProcedureRequest{Procedure: id}),
			Handle: w.handleUpdate,
		})
	stop()
	if err == nil {
		return w, nil
	}
	if refusal, ok := errors.AsType[*client.RefusalError](err); ok && !started && !w.shown {
		return nil, refusal // there is no such procedure
	}
	return nil, &watchLostError{what: what, resumeCommand: "witnessctl procedure wait " + id, err: err}
}

// handleUpdate prints a new step or the outcome.
func (w *procedureWatcher) handleUpdate(m *witnessv1.WatchProcedureResponse) (done bool, err error) {
	s := m.GetState()
	w.last = m
	if !w.shown {
		w.start = clock.Now().Add(-view.Age(s))
	}
	elapsed := view.Elapsed(clock.Since(w.start))
	if o := s.GetOutcome(); o != nil {
		w.outcome = o
		return true, w.run.printInfo("%s  %s\n", elapsed, view.OutcomeText(o))
	}
	line := view.StepLine(s)
	now := w.what + " is at " + line
	w.status.Store(&now)
	if w.shown && w.step == view.StepName(s) {
		return false, nil
	}
	w.shown = true
	w.step = view.StepName(s)
	return w.until != 0 && s.GetProcedure().GetStep() == w.until, w.run.printInfo("%s  %s\n", elapsed, line)
}

// printResult prints the final message as JSON or YAML, or else the pair's new state. Failing to read the pair is not
// an error, because the procedure has finished.
func (w *procedureWatcher) printResult(ctx context.Context) error {
	q := view.ProcedureOf(w.last.GetState())
	if w.run.settings.Output != outputTable {
		// The loss of a replica's promotion is stated in every format.
		if err := w.run.printResponse(w.last, nil); err != nil || !view.PromotesReplica(q.GetKind()) {
			return err
		}
	}
	pair := w.last.GetState().GetPair()
	if w.outcome.GetProcedure().GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE && w.outcome.GetDone() {
		return nil
	}
	now, err := w.run.getPair(ctx, pair, false)
	if err != nil {
		w.run.progress.printNote(fmt.Sprintf("cannot read the pair's current state: %v", err))
		return nil
	}
	p := now.GetPair()
	if q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE && w.outcome.GetDone() {
		// Until the primary has reported in the new epoch, its report describes the old mirror.
		p = w.run.pollPair(ctx, p, arrivalTimeout, func(p *witnessv1.Pair) bool { return !view.Serves(p) })
	}
	if k := q.GetKind(); w.outcome.GetDone() &&
		(k == witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE || k == witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE) {
		// A new clone is not ready, and blocks a switchover, until it has been checked.
		p = w.run.pollPair(ctx, p, arrivalTimeout, hasPendingChecks)
	}
	if q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE && w.outcome.GetDone() {
		if err := w.run.printInfo("old data is saved beside that host's data directory, with \".diverged-\" in its name; " +
			"rejoin.keep_diverged limits those that are proved expendable\n"); err != nil {
			return err
		}
	}
	return w.run.printInfo("%snow %s\n%s", view.SessionsCut(p, w.outcome), view.LineAfterProcedure(p, w.outcome),
		w.run.newView().PromotionResult(p, q.GetId()))
}

// hasPendingChecks reports whether a host is still running the first checks of its database.
func hasPendingChecks(p *witnessv1.Pair) bool {
	for _, h := range view.AllHosts(p) {
		for _, w := range view.HostWarnings(h) {
			if h.GetFresh() && w.GetCode() == "checks_pending" {
				return true
			}
		}
	}
	return false
}
