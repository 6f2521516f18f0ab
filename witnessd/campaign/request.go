package campaign

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func (c Campaign) adminRequest() pair.AdminRequest {
	if c.Kind == Restart {
		return c.restartRequest("")
	}
	return pair.SwitchoverRequest{Campaign: c.ID, By: c.By, Reason: c.requestReason(), AcceptDiscard: c.AcceptDiscard}
}

func (c Campaign) restartRequest(replica pair.HostID) pair.AdminRequest {
	return pair.RestartRequest{
		Replica: replica, Campaign: c.ID, By: c.By, Reason: c.requestReason(), AcceptDiscard: c.AcceptDiscard,
	}
}

func (c Campaign) exchangeRequest(host pair.HostID) pair.AdminRequest {
	return pair.ExchangeRequest{Host: host, Campaign: c.ID, By: c.By, Reason: c.requestReason()}
}

// requestReason is what a pair's history records as the reason for a step.
func (c Campaign) requestReason() string {
	if c.Reason == "" {
		return c.Title()
	}
	return c.Title() + ": " + c.Reason
}

// submitWhenCurrent sends a request, or first asks for the reports on which it should be decided.
func submitWhenCurrent(p Pair, request pair.AdminRequest, now pair.Instant) Action {
	if !p.Watch.ReportsCurrentFor(p.Record, request, now) {
		return Refresh{Pair: p.Record.ID}
	}
	return Submit{Pair: p.Record.ID, Request: request}
}

// checkRequest returns why a step's request would be refused now, or nil. Every [Submit] has passed it.
func (c Campaign) checkRequest(p Pair, request pair.AdminRequest, now pair.Instant) *pair.Refusal {
	if bad := p.Admit(c, p, request); bad != nil {
		return bad
	}
	_, acts := pair.Step(p.Record, p.Watch, pair.AdminCall{Request: request}, now)
	for _, a := range acts {
		if reply, ok := a.(pair.Reply); ok && reply.Refusal != nil {
			return reply.Refusal
		}
	}
	return nil
}

// Refusal returns why a pair's step cannot start now, or nil.
func (c Campaign) Refusal(p Pair, now pair.Instant) *pair.Refusal {
	r := p.Record
	cameBack := func(s Step) bool { return s.Pair == r.ID && s.Host == r.Primary && s.State == Done }
	switch replica := c.returningReplica(r); {
	case replica != "":
		return c.checkFuturePrimary(p, replica, now)
	case c.Kind == Switchover && !c.isTarget(r, r.Mirror):
		return refuseNotMirror(r)
	case c.Kind != Restart && slices.ContainsFunc(c.Steps, cameBack):
		return &pair.Refusal{Reason: ReasonCameBack, Do: "see witnessctl events " + r.Name,
			Detail: fmt.Sprintf("its primary was moved off %s, but a failover moved it back", r.Primary)}
	}
	return c.checkSwitchover(p, now)
}

// checkSwitchover returns why the pair's switchover, or the restart that ends in one, cannot start now.
func (c Campaign) checkSwitchover(p Pair, now pair.Instant) *pair.Refusal {
	r := p.Record
	c.Steps = nil // the request's text would count them, for each of thousands of waiting pairs
	if bad := c.checkRequest(p, c.adminRequest(), now); bad != nil {
		return bad
	}
	if !armedOrPaused(r) { // clients would have to wait for the mirror to catch up
		detail := cmp.Or(pair.ExplainKnownLoss(r, p.Watch), fmt.Sprintf("its mirror %s is not synchronized yet", r.Mirror))
		return &pair.Refusal{Reason: pair.ReasonExposed, Detail: detail, Do: "see witnessctl pair explain " + r.Name}
	}
	return nil
}

// checkFuturePrimary returns why a replica should not become the mirror on its way to being the primary. Whatever
// would block the switchover counts already, or the pair would be left halfway.
func (c Campaign) checkFuturePrimary(p Pair, host pair.HostID, now pair.Instant) *pair.Refusal {
	if bad := c.checkRequest(p, c.exchangeRequest(host), now); bad != nil {
		return bad
	}
	if bad := pair.CheckLocalData(p.Record, p.Watch, now); bad != nil && !c.AcceptDiscard {
		return bad
	}
	do := "fix that first: witnessctl pair show " + p.Record.Name + " explains how"
	switch rep, _, _ := p.Watch.SeenOf(p.Record, host, now); {
	case rep.Engine.SwitchoverBlocked != "":
		return &pair.Refusal{Reason: pair.ReasonCheckFailed, Do: do,
			Detail: string(host) + ": " + rep.Engine.SwitchoverBlocked}
	case rep.Engine.Critical != "":
		return &pair.Refusal{Reason: pair.ReasonCriticalWarning, Do: do, Detail: string(host) + ": " + rep.Engine.Critical}
	}
	return nil
}

// withRefusal ends a step that cannot go on.
func (s Step) withRefusal(state State, bad *pair.Refusal) Step {
	s.State = state
	s.Reason = bad.Reason
	s.Detail = strings.ToValidUTF8(bad.Detail[:min(len(bad.Detail), maxReasonBytes)], "")
	return s
}
