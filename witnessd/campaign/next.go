package campaign

import (
	"cmp"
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
	// PausedAt is the latest time at which the pair's pause can have begun, in Unix milliseconds.
	PausedAt int64
	// ResumedAt is when its last pause ended, in Unix milliseconds; 0: not known.
	ResumedAt int64
	// Admit applies the rules beyond the pair to a step. It is required wherever a step is checked or begun.
	Admit func(Campaign, Pair, pair.AdminRequest) *pair.Refusal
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
	Clusters []Cluster               // those with a node on a host of a drain or run
	Programs map[pair.HostID]Program // only for reachable agents
	Nodes    []pair.Node             // of the witness; only a drain needs them
	// Drained are the hosts that drains have emptied. They may be switched off at any time, and their nodes with them.
	Drained  []pair.Member
	Scripted []pair.HostID // hosts on which a script runs, which may stop their databases but not their nodes
	Now      pair.Instant
	Wall     int64 // Unix milliseconds; only a scheduled campaign needs it
}

// Watch is the leader's volatile state for a campaign.
type Watch struct {
	begun bool
	since pair.Instant // when the campaign last made progress; for a site failover, when this leader first saw it
	// checking is set when only the safety check is left. checkingSince is when that began.
	checking      bool
	checkingSince pair.Instant
}

// Action is an output of [Next] that the leader must execute. Only the types below implement it.
type Action interface{ isAction() }

// Submit sends an operator's request to a pair.
type Submit struct {
	Pair    pair.ID
	Request pair.AdminRequest
}

// Refresh asks a pair for recent reports of its hosts.
type Refresh struct{ Pair pair.ID }

// Move records progress that no procedure marks, such as that of a script on a host. The start is recorded before the
// agent is told, so that no leader runs the script twice.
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
	steps       map[pair.ID][]Step
	todo        []*Pair
	moving      int     // pairs with a change in progress
	unprotected []*Pair // moved, but without a ready mirror yet
	failed      []Step
	halfway     int         // how many of the first pairs in todo are between an exchange and their switchover
	replica     pair.HostID // see awaitedReplica
}

// Next returns the actions to take now. After the first failed step it starts nothing more, and it ends the
// campaign once the running steps have finished. A site failover is the exception.
func Next(c Campaign, w Watch, s FleetView) (Watch, []Action) {
	if acts, due := c.awaitStart(s); !due {
		return Watch{}, acts
	}
	if !w.begun {
		w.begun = true
		w.since = s.Now
	}
	switch c.Kind {
	case SiteSwitch:
		return c.nextSiteSwitch(w, s)
	case SiteFailover:
		return c.nextSiteFailover(w, s)
	case Drain, Undrain, Restart, Run, Switchover:
	}
	host, program := c.currentHost()
	v := c.measureProgress(s, host)
	if v.moving > 0 {
		w.since = s.Now
	}
	idle := v.moving == 0 && len(v.todo) == 0 && len(v.unprotected) == 0 && v.replica == ""
	if checking := idle && program != Begun; checking != w.checking {
		w.checking = checking
		w.checkingSince = s.Now
	}
	if len(v.failed) > 0 {
		if v.moving > 0 {
			return w, nil
		}
		return w, []Action{Finish{Outcome: Outcome{Reason: ReasonStepFailed, Detail: c.whatFailed(v.failed[0], s)}}}
	}
	waited := s.Now.Sub(w.since)
	switch acts := c.startSteps(v, s.Now); {
	case len(acts) > 0:
		w.since = s.Now
		return w, acts
	case v.moving > 0:
		return w, nil
	case program == Begun: // regardless of the script's effect on the databases
		return c.runOn(host, program, w, s)
	case idle && c.Kind == Switchover:
		return w, c.finishIfServing(w, s)
	case idle:
		return c.proceedIfSafe(host, w, s)
	case len(v.unprotected) > 0 && waited < recoveryTimeout, waited < readyTimeout:
		return w, nil
	}
	return w, []Action{c.finishNotReady(v, s)}
}

// startSteps returns the actions for as many pairs as AtOnce allows.
func (c Campaign) startSteps(v progress, now pair.Instant) (acts []Action) {
	occupied := v.moving + len(v.unprotected) + v.halfway
	for _, last := range [...]bool{false, true} { // work on a replica gets as much time as possible
		for i, p := range v.todo {
			if (i >= v.halfway && occupied >= c.AtOnce) || v.replica != "" {
				break
			}
			if (p.Record.Procedure != nil) != last {
				continue
			}
			if act := c.startStep(*p, v.steps[p.Record.ID], now); act != nil {
				acts = append(acts, act)
				occupied = occupied + 1
			}
		}
	}
	return acts
}

// startStep returns the action that starts a pair's next step, or nil if the pair is not ready.
func (c Campaign) startStep(p Pair, pairSteps []Step, now pair.Instant) Action {
	narrowed := c // thousands of waiting pairs must not each search all steps
	narrowed.Steps = pairSteps
	replica := narrowed.returningReplica(p.Record)
	switch {
	case replica == "" && !pair.MaySwitchOver(p.Record, p.Watch, now), narrowed.Refusal(p, now) != nil:
		return nil
	case replica != "":
		return submitWhenCurrent(p, c.exchangeRequest(replica), now)
	}
	if i := c.findStep(p.Record.ID, Waiting); i >= 0 && c.Steps[i].Replica {
		return c.restartReplica(p, c.Steps[i], now)
	}
	return submitWhenCurrent(p, c.adminRequest(), now)
}

// proceedIfSafe ends the campaign, or starts its program on the next host, once every pair would keep serving and
// every cluster its quorum without the hosts that are about to be worked on.
func (c Campaign) proceedIfSafe(host pair.HostID, w Watch, s FleetView) (Watch, []Action) {
	var risks []Step
	timeout := drainCheckTimeout
	for _, p := range s.Pairs {
		timeout = max(timeout, p.Record.Policy.Lease+p.Watch.InitialInterval) // every primary has reported by then
	}
	for _, x := range s.Clusters {
		timeout = max(timeout, x.Record.Timeout.Lease())
	}
	listRisks := func(hosts ...pair.HostID) []Step {
		return append(Risks(hosts, s, w.checkingSince), c.listClusterRisks(hosts, s, w.checkingSince)...)
	}
	switch {
	case c.Kind == Drain:
		if risks = listRisks(c.listDrainedHosts(s)...); len(risks) == 0 && !c.KeepSynchronous {
			risks = c.waitingCommits(s)
		}
	case host != "":
		s.Nodes = nil // a program must not restart its host
		risks = append(listRisks(host), c.listWorkOn(host, s)...)
		timeout = max(timeout, readyTimeout)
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
	v.steps = steps
	for _, step := range c.Steps {
		steps[step.Pair] = append(steps[step.Pair], step)
		if step.State == Failed && !step.Replica {
			v.failed = append(v.failed, step)
		}
	}
	for i := range s.Pairs {
		p := &s.Pairs[i]
		v.replica = cmp.Or(v.replica, awaitedReplica(*p, steps[""], s.Now))
		pairSteps := steps[p.Record.ID]
		taken := slices.ContainsFunc(pairSteps, func(s Step) bool { return s.State == Done && !s.Replica })
		under := (p.Record.Procedure != nil && p.Record.Procedure.Campaign == c.ID) ||
			slices.ContainsFunc(pairSteps, func(s Step) bool { return s.State == Begun })
		switch wanted := c.needsStep(p.Record, pairSteps, current); {
		case under, wanted && p.Watch.Pending.Active, c.primaryArriving(p.Record, current):
			v.moving++
		case wanted && slices.ContainsFunc(pairSteps, func(s Step) bool { return s.Epoch != 0 }):
			v.todo = slices.Insert(v.todo, 0, p)
			v.halfway = v.halfway + 1
		case wanted:
			v.todo = append(v.todo, p)
		case (taken || (current != "" && hasMember(p.Record, current))) && !c.hasRecovered(*p, s.Now):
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
		return waits >= 0 && r.Primary != pairSteps[waits].Host && mayReturn(r, pairSteps[waits].Host)
	case Switchover: // a failover may have done the work
		return waits >= 0 && !c.isTarget(r, r.Primary)
	default:
		return waits >= 0
	}
}

// primaryArriving reports whether another procedure or a drill is moving a primary to a host that must be emptied.
func (c Campaign) primaryArriving(r pair.Record, current pair.HostID) bool {
	empty := func(host pair.HostID) bool {
		return (c.Kind == Drain && slices.Contains(c.Hosts, host)) || (current != "" && host == current)
	}
	return slices.ContainsFunc(r.Activities(), func(a pair.Activity) bool {
		own := r.Procedure != nil && r.Procedure.ID == a.ID && r.Procedure.Campaign == c.ID
		return !own && empty(a.FuturePrimary)
	}) || (r.Drill != nil && empty(r.Drill.Home))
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
	if c.Kind == Drain { // if it releases commits, only a strict pair arms now
		return armedOrPaused(p.Record) || pair.SettledForDrain(p.Record, p.Watch, now)
	}
	return checkProtected(p, now) == nil
}

// checkProtected requires that the pair accepts writes and, unless it is paused, would fail over.
func checkProtected(p Pair, now pair.Instant) *pair.Refusal {
	if p.Record.Mode != pair.ModeAutomatic {
		return checkServing(p, now)
	}
	return checkFate(pair.PredictNextFault(p.Record, p.Watch, now), pair.FateMoves)
}

func checkServing(p Pair, now pair.Instant) *pair.Refusal {
	return checkFate(pair.PredictUninterrupted(p.Record, p.Watch, now, pair.Lost{}), pair.FateServes)
}

func checkFate(got pair.Prediction, want pair.Fate) *pair.Refusal {
	if got.Fate == want {
		return nil
	}
	return &pair.Refusal{Reason: got.Reason, Detail: got.Detail}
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
			Detail: "its agent has not started the program"}}}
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
		waits := func(s Step) bool { return s.Pair == step.Pair && s.State == Waiting && !s.Replica }
		if i := slices.IndexFunc(c.Steps, waits); i >= 0 {
			step.Host = c.Steps[i].Host
		}
		if bad := c.Refusal(*p, s.Now); bad != nil {
			step = step.withRefusal(Left, bad)
		}
		f.Left = append(f.Left, step)
	}
	if len(v.todo) > 0 {
		why = append(why, joinNames(v.todo)+" cannot be moved now")
	}
	if len(v.unprotected) > 0 {
		why = append(why, joinNames(v.unprotected)+" cannot fail over yet")
	}
	if v.replica != "" {
		why = append(why, fmt.Sprintf("a replica on %s does not replicate after the program", v.replica))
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
	pairs := 0
	hosts := 0
	for _, s := range c.Steps {
		switch {
		case s.State != Done, s.Replica:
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
		text := "restarted: " + countText(pairs, "pair")
		if n := c.countSteps(func(s *Step) bool { return s.Replica && s.State == Failed }); n > 0 {
			text += "; warning: " + countText(n, "replica") + " did not restart"
		}
		return text
	case Switchover:
		return c.targetText() + " is the primary"
	case SiteSwitch:
		return fmt.Sprintf("switched: %d of %s", pairs, countText(len(c.Steps), "pair"))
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

func joinNames(pairs []*Pair) string {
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
