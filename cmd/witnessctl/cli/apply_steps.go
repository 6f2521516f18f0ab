package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	applyPollInterval = time.Second
	// applyStepTimeout applies without --wait. It lets a new pair form if its agents are running.
	applyStepTimeout = 30 * time.Second
)

func (p *pairResult) setPlan(plan manifest.Plan) {
	p.plan = plan
	p.Pending = []manifest.Change{}
	for _, step := range plan.Steps {
		p.Pending = append(p.Pending, step.Changes...)
	}
	p.addNotes(plan.Notes)
}

func (p *pairResult) addNotes(notes []string) {
	for _, note := range notes {
		if !slices.Contains(p.Notes, note) {
			p.Notes = append(p.Notes, note)
		}
	}
}

// converge runs the plans in rounds, so that a pair that must wait does not delay the others. It stops at the first
// error: a wrong setting should not reach a whole fleet.
func (a *applier) converge(ctx context.Context) error {
	timeout := a.run.waitTimeout
	hint := ""
	if a.noWait {
		timeout = applyStepTimeout
		hint = " with --wait"
	}
	var since time.Time // the end of the first round
	var waited time.Duration
	for open := slices.Clone(a.result.Pairs); ; {
		for _, p := range open {
			if err := a.advance(ctx, p, waited); err != nil {
				return a.explainFailure(p, err)
			}
		}
		if open = slices.DeleteFunc(open, func(p *pairResult) bool { return p.waitsFor == "" }); len(open) == 0 {
			return nil
		}
		state := open[0].Name + " is waiting for " + open[0].waitsFor
		if waited >= timeout {
			for _, p := range open {
				p.addNotes([]string{"still waiting for " + p.waitsFor})
			}
			return incompleteError("", fmt.Sprintf("after %s, %s; see witnessctl pair explain %s, and repeat the command%s",
				view.Duration(timeout), state, open[0].Name, hint))
		}
		if since.IsZero() {
			since = clock.Now()
			a.run.progress.printNote(state)
		}
		if err := clock.Sleep(ctx, applyPollInterval); err != nil {
			return err
		}
		waited = clock.Since(since)
		if err := a.refresh(ctx, open); err != nil {
			return err
		}
	}
}

// refresh reads the pairs again. A pair that was removed meanwhile must not be created anew.
func (a *applier) refresh(ctx context.Context, open []*pairResult) error {
	live, err := a.run.readLivePairs(ctx)
	if err != nil {
		return err
	}
	for _, p := range open {
		if was := a.live[p.Name]; was != nil && was.GetId() != live[p.Name].GetId() {
			return incompleteError("", p.Name+" was removed while this command was running")
		}
	}
	a.live = live
	return nil
}

// advance runs a pair's steps until it matches or must wait. Only reports younger than waited can end a --wait.
func (a *applier) advance(ctx context.Context, p *pairResult, waited time.Duration) error {
	var sent []manifest.Change
	for {
		plan, problems := manifest.PlanPair(p.plan.Pair, a.live[p.Name], a.options)
		p.setPlan(plan)
		for _, c := range sent {
			if !slices.Contains(p.Pending, c) {
				p.Applied = append(p.Applied, c)
			}
		}
		switch {
		case len(problems) > 0:
			return incompleteError("", configfile.JoinProblems(problems).Error())
		case slices.ContainsFunc(sent, func(c manifest.Change) bool { return slices.Contains(p.Pending, c) }):
			return &client.RefusalError{Detail: "the witness has ignored a change", Remedy: "upgrade all nodes"}
		case len(plan.Steps) == 0:
			p.waitsFor = ""
			if !a.noWait {
				p.waitsFor = findUnsettled(a.live[p.Name], waited)
			}
			return nil
		}
		step := plan.Steps[0]
		p.waitsFor = step.WaitsFor
		if p.waitsFor != "" {
			return nil
		}
		after, err := a.send(ctx, step.Request)
		if no, ok := errors.AsType[*client.RefusalError](err); ok && isTransient(no) {
			p.waitsFor = "the witness to accept a change: " + no.Detail
			a.result.Changed = a.result.Changed || no.OutcomeUnknown
			return nil
		}
		if err != nil {
			return err
		}
		if q, ok := step.Request.(*witnessv1.SetPolicyRequest); ok {
			p.addNotes(view.TimingWarnings(after, q.GetPolicy()))
		}
		a.live[p.Name] = after
		a.result.Changed = true
		sent = step.Changes
		waited = 0
	}
}

func isTransient(no *client.RefusalError) bool {
	return slices.Contains([]string{"STALE_REVISION", "CHANGE_UNDECIDED", "FORMING", "HOST_SILENT"}, no.Reason)
}

// findUnsettled returns what --wait still waits for, or "". A paused pair cannot arm, so it only has to replicate.
func findUnsettled(p *witnessv1.Pair, maxAge time.Duration) string {
	if !view.Serves(p) {
		return "the primary to accept writes"
	}
	if p.GetMode() == witnessv1.Mode_MODE_AUTOMATIC && !view.Settled(p) {
		return "the pair to be armed"
	}
	for _, h := range view.AllHosts(p) {
		if h.GetHost() != p.GetPrimary() && !view.CaughtUp(p, h.GetHost()) {
			return h.GetHost() + " to catch up"
		}
		if h.GetAge().AsDuration() >= maxAge {
			return "a new report from " + h.GetHost()
		}
	}
	return ""
}

// send makes a step's call, and returns the pair after it.
func (a *applier) send(ctx context.Context, request proto.Message) (*witnessv1.Pair, error) {
	var response interface{ GetPair() *witnessv1.Pair }
	var err error
	switch q := request.(type) {
	case *witnessv1.CreatePairRequest:
		response, err = callAdmin(ctx, a.run, witnessv1.AdminServiceClient.CreatePair, q)
	case *witnessv1.SetLabelsRequest:
		response, err = callAdmin(ctx, a.run, witnessv1.AdminServiceClient.SetLabels, q)
	case *witnessv1.SetPolicyRequest:
		response, err = callAdmin(ctx, a.run, witnessv1.AdminServiceClient.SetPolicy, q)
	case *witnessv1.SetReplicaRequest:
		response, err = callAdmin(ctx, a.run, witnessv1.AdminServiceClient.SetReplica, q)
	case *witnessv1.RemoveReplicaRequest:
		response, err = callAdmin(ctx, a.run, witnessv1.AdminServiceClient.RemoveReplica, q)
	case *witnessv1.ConfigureRequest:
		return a.configure(ctx, q)
	default:
		return nil, fmt.Errorf("apply cannot send a %T", request)
	}
	return response.GetPair(), err
}

// configure changes settings, and waits until the hosts have accepted them.
func (a *applier) configure(ctx context.Context, q *witnessv1.ConfigureRequest) (*witnessv1.Pair, error) {
	response, err := callAdmin(ctx, a.run, witnessv1.AdminServiceClient.Configure, q)
	if err != nil {
		return nil, err
	}
	stop := a.run.progress.Start(func() string { return response.GetPair().GetName() + " is applying its settings" })
	p := a.run.pollPair(ctx, response.GetPair(), trialWaitTimeout, isOnTrial)
	stop()
	switch {
	case isOnTrial(p):
		return nil, cmp.Or[error](ctx.Err(), &client.UnavailableError{OutcomeUnknown: true, Attempts: []client.Attempt{{
			Endpoint: "the witness", Detail: "did not report whether the hosts of " + p.GetName() + " accepted the settings",
		}}})
	case p.GetShared().GetRevision() != response.GetPair().GetShared().GetRevision():
		return nil, &client.RefusalError{Detail: a.run.rollbackCause(ctx, p), Remedy: "correct the file, and apply it again"}
	}
	return a.run.pollPair(ctx, p, replicaConfigureTimeout, isReplicaConfiguring), nil
}

// explainFailure adds the file and line to a refusal. After a change it is no longer reported as a refusal, whose exit
// code promises that nothing was changed.
func (a *applier) explainFailure(p *pairResult, err error) error {
	no, ok := errors.AsType[*client.RefusalError](err)
	if !ok {
		return err
	}
	no.Detail = fmt.Sprintf("%s: %s: %s", p.plan.Steps[0].Position, p.Name, p.plan.Pair.HideSecrets(no.Detail))
	if !a.result.Changed {
		return no
	}
	return incompleteError(no.Reason, no.Detail+"; "+cmp.Or(no.Remedy, "fix the cause, and repeat the command"))
}

func incompleteError(reason, detail string) error {
	return &notDoneError{&witnessv1.Outcome{Reason: reason, Detail: detail}}
}
