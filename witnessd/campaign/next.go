package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// readyTimeout is how long a campaign with no other work waits for pairs that cannot move yet. After a leader
	// change, every pair reports again within seconds.
	readyTimeout = time.Minute
	// recoveryTimeout is how long a campaign waits for the mirrors of moved pairs, and for an agent that becomes
	// unreachable while it runs a script.
	recoveryTimeout = 5 * time.Minute
	// These limits keep a campaign's outcome within one log entry: the pairs named in a message, the steps left
	// with a reason, and the bytes of each reason.
	maxNames, maxLeftSteps, maxReasonBytes = 5, 500, 300
)

// Pair is the leader's state for one pair.
type Pair struct {
	Record  pair.Record
	Watch   pair.Watch
	Drained bool // the mirror's host is drained
}

// Program is an agent's report on the last script that it ran for a campaign.
type Program struct {
	Campaign string
	Ended    bool
	OK       bool
	Detail   string // the result, for display
}

// FleetView is the leader's view of the pairs, hosts and nodes that a campaign concerns.
type FleetView struct {
	Pairs    []Pair                  // the pairs that have a host or a step in the campaign
	Programs map[pair.HostID]Program // only for reachable agents
	Nodes    []pair.Node             // of the witness; only a drain needs them
	// Drained are the hosts that drains have emptied. They may be switched off at any time, and their nodes with them.
	Drained []pair.Member
	Now     pair.Instant
}

// Watch is the leader's volatile state for a campaign.
type Watch struct {
	begun bool
	since pair.Instant // when the campaign last made progress
	// checking is set when only the safety check is left. checkingSince is when that began.
	checking      bool
	checkingSince pair.Instant
}

// Action is an output of [Next] that the leader must execute. Only the types below implement it.
type Action interface{ isAction() }

// Submit sends an operator's request to a pair.
type Submit struct {
	Pair pair.ID
	Wish pair.AdminRequest
}

// Refresh asks a pair for recent reports of its hosts.
type Refresh struct{ Pair pair.ID }

// Move records the progress of a script on a host. The start is recorded before the agent is told, so that no
// leader runs the script twice.
type Move struct{ Step Step }

// Finish ends the campaign.
type Finish struct {
	Outcome Outcome
	Left    []Step
}

func (Submit) isAction()  {}
func (Refresh) isAction() {}
func (Move) isAction()    {}
func (Finish) isAction()  {}

// progress groups a campaign's pairs by their state.
type progress struct {
	todo        []Pair
	moving      int    // pairs with a change in progress
	unprotected []Pair // moved, but without a ready mirror yet
	failed      []Step
}

// Next returns the actions to take now. After the first failed step it starts nothing more, and it ends the
// campaign once the running steps have finished.
func Next(c Campaign, w Watch, s FleetView) (Watch, []Action) {
	host, program := c.currentHost()
	v := c.measureProgress(s, host)
	if !w.begun || v.moving > 0 {
		w.begun, w.since = true, s.Now
	}
	idle := v.moving == 0 && len(v.todo) == 0 && len(v.unprotected) == 0
	if checking := idle && program != Begun; checking != w.checking {
		w.checking, w.checkingSince = checking, s.Now
	}
	if len(v.failed) > 0 {
		if v.moving > 0 {
			return w, nil
		}
		return w, []Action{Finish{Outcome: Outcome{Reason: ReasonStepFailed, Detail: c.whatFailed(v.failed[0], s)}}}
	}
	waited := s.Now.Sub(w.since)
	var acts []Action
	for _, p := range v.todo {
		if v.moving+len(v.unprotected)+len(acts) >= c.AtOnce {
			break
		}
		switch {
		case !pair.MaySwitchOver(p.Record, p.Watch, s.Now) || c.Refusal(p, s.Now) != nil:
		case p.Watch.ReportsCurrent(p.Record, s.Now):
			acts = append(acts, Submit{Pair: p.Record.ID, Wish: c.adminRequest()})
		default:
			acts = append(acts, Refresh{Pair: p.Record.ID})
		}
	}
	switch {
	case len(acts) > 0:
		w.since = s.Now
		return w, acts
	case v.moving > 0:
		return w, nil
	case program == Begun: // regardless of the script's effect on the databases
		return c.runOn(host, program, w, s)
	case idle:
		return c.proceedIfSafe(host, w, s)
	case len(v.unprotected) > 0 && waited < recoveryTimeout, waited < readyTimeout:
		return w, nil
	}
	return w, []Action{c.finishNotReady(v, s)}
}

// proceedIfSafe ends the campaign, or starts its program on the next host, once every pair would keep serving without
// the hosts that are about to be worked on.
func (c Campaign) proceedIfSafe(host pair.HostID, w Watch, s FleetView) (Watch, []Action) {
	var risks []Step
	timeout := drainCheckTimeout
	for _, p := range s.Pairs {
		timeout = max(timeout, p.Record.Policy.Lease+p.Watch.InitialInterval) // every primary has reported by then
	}
	switch {
	case c.Kind == Drain:
		if risks = Risks(c.Hosts, s, w.checkingSince); len(risks) == 0 {
			risks = c.waitingCommits(s)
		}
	case host != "":
		s.Nodes = nil // a program must not restart its host
		risks, timeout = Risks([]pair.HostID{host}, s, w.checkingSince), max(timeout, readyTimeout)
	}
	switch {
	case len(risks) > 0 && s.Now.Sub(w.checkingSince) < timeout:
		return w, refreshAtRisk(risks, s)
	case len(risks) > 0:
		return w, []Action{finishUnsafe(risks, s)}
	case host != "":
		return c.runOn(host, Waiting, w, s)
	}
	return w, []Action{Finish{Outcome: Outcome{Done: true, Detail: c.whatWasDone()}}}
}

// currentHost returns the host whose turn it is in a Run, and the state of its script, or "" if no host is left.
func (c Campaign) currentHost() (pair.HostID, State) {
	for _, s := range c.Steps {
		if c.Kind == Run && s.Pair == "" && s.State != Done {
			return s.Host, s.State
		}
	}
	return "", 0
}

func (c Campaign) measureProgress(s FleetView, current pair.HostID) (v progress) {
	steps := make(map[pair.ID][]Step, len(c.Steps))
	for _, step := range c.Steps {
		steps[step.Pair] = append(steps[step.Pair], step)
		if step.State == Failed {
			v.failed = append(v.failed, step)
		}
	}
	for _, p := range s.Pairs {
		pairSteps := steps[p.Record.ID]
		taken := slices.ContainsFunc(pairSteps, func(s Step) bool { return s.State == Done })
		under := p.Record.Procedure != nil && p.Record.Procedure.Campaign == c.ID ||
			slices.ContainsFunc(pairSteps, func(s Step) bool { return s.State == Begun })
		switch wanted := c.needsStep(p.Record, pairSteps, current); {
		case under, wanted && p.Watch.Pending.Active, c.primaryArriving(p.Record, current):
			v.moving++
		case wanted:
			v.todo = append(v.todo, p)
		case (taken || current != "" && hasMember(p.Record, current)) && !c.hasRecovered(p, s.Now):
			v.unprotected = append(v.unprotected, p)
		}
	}
	return v
}

// needsStep reports whether the campaign has work left for an idle pair.
func (c Campaign) needsStep(r pair.Record, pairSteps []Step, current pair.HostID) bool {
	waits := slices.IndexFunc(pairSteps, func(s Step) bool { return s.State == Waiting })
	switch c.Kind {
	case Drain:
		return slices.Contains(c.Hosts, r.Primary)
	case Run:
		return r.Primary == current
	case Undrain:
		return waits >= 0 && r.Mirror == pairSteps[waits].Host
	default:
		return waits >= 0
	}
}

// primaryArriving reports whether another procedure or a drill is moving a primary to a host that must be emptied.
func (c Campaign) primaryArriving(r pair.Record, current pair.HostID) bool {
	empty := func(host pair.HostID) bool {
		return c.Kind == Drain && slices.Contains(c.Hosts, host) || current != "" && host == current
	}
	p := r.Procedure
	return p != nil && p.Campaign != c.ID && p.Target != r.Primary && empty(p.Target) ||
		r.Drill != nil && empty(r.Drill.Home)
}

func hasMember(r pair.Record, host pair.HostID) bool {
	_, member := r.Member(host)
	return member
}

// armedOrPaused reports whether the record allows a failover again, or never will because the pair is paused.
func armedOrPaused(r pair.Record) bool { return r.Armed() || r.Mode != pair.ModeAutomatic }

// hasRecovered reports whether the campaign can stop waiting for a pair that it has touched. A drained host is
// about to go away, so its failed readiness checks must not block the drain.
func (c Campaign) hasRecovered(p Pair, now pair.Instant) bool {
	switch {
	case c.Kind == Drain:
		return armedOrPaused(p.Record) || pair.SettledForDrain(p.Record, p.Watch, now) // only an older agent arms now
	case p.Record.Mode != pair.ModeAutomatic:
		return pair.PredictUninterrupted(p.Record, p.Watch, now, pair.Lost{}).Fate == pair.FateServes
	}
	return pair.PredictNextFault(p.Record, p.Watch, now).Fate == pair.FateMoves
}

func (c Campaign) adminRequest() pair.AdminRequest {
	reason := c.Title()
	if c.Reason != "" {
		reason += ": " + c.Reason
	}
	if c.Kind == Restart {
		return pair.RestartRequest{Campaign: c.ID, By: c.By, Reason: reason}
	}
	return pair.SwitchoverRequest{Campaign: c.ID, By: c.By, Reason: reason}
}

// Refusal returns why a pair's step cannot start now, or nil.
func (c Campaign) Refusal(p Pair, now pair.Instant) *pair.Refusal {
	r := p.Record
	cameBack := func(s Step) bool { return s.Pair == r.ID && s.Host == r.Primary && s.State == Done }
	switch {
	case p.Drained:
		return &pair.Refusal{Reason: ReasonDrained, Detail: fmt.Sprintf("its mirror %s is drained too", r.Mirror),
			Do: "undrain " + string(r.Mirror)}
	case c.Kind != Restart && slices.ContainsFunc(c.Steps, cameBack):
		return &pair.Refusal{Reason: ReasonCameBack, Do: "see witnessctl events " + r.Name,
			Detail: fmt.Sprintf("its primary was moved off %s, but a failover moved it back", r.Primary)}
	}
	_, acts := pair.Step(r, p.Watch, pair.AdminCall{Wish: c.adminRequest()}, now)
	for _, a := range acts {
		if reply, ok := a.(pair.Reply); ok && reply.Refusal != nil {
			return reply.Refusal
		}
	}
	if !armedOrPaused(r) { // clients would have to wait for the mirror to catch up
		return &pair.Refusal{Reason: pair.ReasonExposed, Do: "see witnessctl pair explain " + r.Name,
			Detail: fmt.Sprintf("its mirror %s is not synchronized yet", r.Mirror)}
	}
	return nil
}

// runOn starts the script on a host without primaries, and waits for its result.
func (c Campaign) runOn(host pair.HostID, state State, w Watch, s FleetView) (Watch, []Action) {
	if state == Waiting {
		w.since = s.Now
		return w, []Action{Move{Step{Host: host, State: Begun}}}
	}
	p, reachable := s.Programs[host]
	switch {
	case reachable && p.Campaign == c.ID && p.Ended && p.OK:
		return w, []Action{Move{Step{Host: host, State: Done, Detail: p.Detail}}}
	case reachable && p.Campaign == c.ID && p.Ended:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: ReasonStepFailed, Detail: p.Detail}}}
	case reachable && p.Campaign == c.ID:
		w.since = s.Now
	case reachable && s.Now.Sub(w.since) >= readyTimeout:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: ReasonStepFailed,
			Detail: "its agent has not started the program; it may be of an older release"}}}
	case !reachable && s.Now.Sub(w.since) >= recoveryTimeout:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: pair.ReasonHostSilent,
			Detail: fmt.Sprintf("its agent was unreachable for %v while the program ran", recoveryTimeout)}}}
	}
	return w, nil
}

// finishNotReady ends a campaign that has timed out, and lists the pairs that it was waiting for.
func (c Campaign) finishNotReady(v progress, s FleetView) Finish {
	f := Finish{Outcome: Outcome{Reason: ReasonNotReady}}
	var why []string
	for _, p := range v.todo[:min(len(v.todo), maxLeftSteps)] {
		step := Step{Pair: p.Record.ID, Host: p.Record.Primary, State: Left}
		if i := slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == step.Pair && s.State == Waiting }); i >= 0 {
			step.Host = c.Steps[i].Host
		}
		if bad := c.Refusal(p, s.Now); bad != nil {
			step.Reason, step.Detail = bad.Reason, bad.Detail[:min(len(bad.Detail), maxReasonBytes)]
		}
		f.Left = append(f.Left, step)
	}
	if len(v.todo) > 0 {
		why = append(why, joinNames(v.todo)+" cannot be moved now")
	}
	if len(v.unprotected) > 0 {
		why = append(why, joinNames(v.unprotected)+" cannot fail over yet")
	}
	f.Outcome.Detail = strings.Join(why, "; ")
	return f
}

func (c Campaign) whatFailed(failed Step, s FleetView) string {
	for _, p := range s.Pairs {
		if p.Record.ID == failed.Pair {
			return p.Record.Name + ": " + failed.Detail
		}
	}
	return string(failed.Host) + ": " + failed.Detail
}

func (c Campaign) whatWasDone() string {
	pairs, hosts := 0, 0
	for _, s := range c.Steps {
		switch {
		case s.State != Done:
		case s.Pair == "":
			hosts++
		default:
			pairs++
		}
	}
	switch c.Kind {
	case Drain:
		return "no primary is left; moved away: " + countText(pairs, "pair")
	case Undrain:
		return "back: " + countText(pairs, "pair")
	case Restart:
		return "restarted: " + countText(pairs, "pair")
	default:
		return "it ran on " + countText(hosts, "host")
	}
}

func countText(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}

func joinNames(pairs []Pair) string {
	var list []string
	for _, p := range pairs[:min(len(pairs), maxNames)] {
		list = append(list, p.Record.Name)
	}
	text := strings.Join(list, ", ")
	if more := len(pairs) - maxNames; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
