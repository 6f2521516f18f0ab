package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// maxParallelChecks is a quarter of the calls that a node allows one user.
	maxParallelChecks = 32
	// applyCheckTimeout bounds all checks of a dry run together, in case the hosts of many pairs hang.
	applyCheckTimeout = 2 * time.Minute
)

// checkSettings asks the hosts about every change of settings and rules in a dry run, and returns their refusals. What
// cannot be checked is marked in the result, but is no error: a valid file must pass while a host is down.
func (a *applier) checkSettings(ctx context.Context) (all manifest.Problems) {
	ctx, cancel := context.WithTimeout(ctx, applyCheckTimeout)
	defer cancel()
	defer a.run.progress.Start(func() string { return "the hosts are checking the settings" })()
	problems := make([]manifest.Problems, len(a.result.Pairs))
	slots := make(chan struct{}, maxParallelChecks)
	var running sync.WaitGroup
	for i, p := range a.result.Pairs {
		for _, step := range p.plan.Steps {
			if q, ok := step.Request.(*witnessv1.ConfigureRequest); ok { // at most one step of a plan
				slots <- struct{}{}
				running.Go(func() {
					defer func() { <-slots }()
					problems[i] = a.checkStep(ctx, p, step, q)
				})
			}
		}
	}
	running.Wait()
	for _, found := range problems {
		all = append(all, found...)
	}
	return all
}

func (a *applier) checkStep(
	ctx context.Context, p *pairResult, step manifest.Step, q *witnessv1.ConfigureRequest,
) (problems manifest.Problems) {
	hide := p.plan.Pair.HideSecrets
	refuse := func(why string) {
		problems = append(problems, fmt.Sprintf("%s: %s: %s", step.Position, p.Name, hide(why)))
	}
	if step.WaitsFor != "" {
		p.Unchecked = []string{"its hosts can be asked only after the pair has formed"}
		return nil
	}
	response, err := a.explainConfigure(ctx, q)
	switch no, isRefusal := errors.AsType[*client.RefusalError](err); {
	case isRefusal && no.Reason == "BAD_SPEC":
		refuse(no.Detail)
	case err != nil:
		p.Unchecked = []string{hide(describeRPCError(err))}
	}
	for _, h := range response.GetHosts() {
		switch text := describeHostCheck(h); {
		case h.GetAccepted():
		case len(h.GetRefused()) == 0:
			p.Unchecked = append(p.Unchecked, hide(text))
		case h.GetReplica():
			p.addNotes([]string{hide(text)})
		default:
			refuse(text)
		}
	}
	return problems
}

// explainConfigure avoids callAdmin, which would print the progress of each parallel call.
func (a *applier) explainConfigure(
	ctx context.Context, q *witnessv1.ConfigureRequest,
) (*witnessv1.ExplainConfigureResponse, error) {
	nodes, err := a.run.apiClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.run.settings.Timeout)
	defer cancel()
	request := toExplainRequest(q)
	request.ExpectedRevision = 0 // A failover since the pairs were read does not change the question.
	return witnessv1.NewAdminServiceClient(nodes).ExplainConfigure(ctx, request)
}

func toExplainRequest(q *witnessv1.ConfigureRequest) *witnessv1.ExplainConfigureRequest {
	return &witnessv1.ExplainConfigureRequest{
		Pair: q.GetPair(), Set: q.GetSet(), Unset: q.GetUnset(), Allow: q.GetAllow(), Disallow: q.GetDisallow(),
		ExpectedRevision: q.GetExpectedRevision(),
	}
}

// describeHostCheck returns what a host would do with a change of settings. It omits the word "unchecked", which
// callers put first.
func describeHostCheck(h *witnessv1.HostSettingsCheck) string {
	name := h.GetHost()
	if h.GetReplica() {
		name = "replica " + name
	}
	switch {
	case h.GetAccepted():
		return name + " would accept the change"
	case len(h.GetRefused()) > 0:
		return name + " would refuse " + strings.Join(h.GetRefused(), "; ")
	}
	return name + ": " + strings.Join(h.GetUnchecked(), "; ")
}
