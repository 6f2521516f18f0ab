package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// readyTime is how long a campaign waits, when nothing else is left to do, for pairs that cannot move yet. After a
	// change of leader every pair is heard anew within seconds.
	readyTime = time.Minute
	// settleTime is how long it waits for the mirrors of pairs that it has moved, and for an agent that runs a program
	// and has fallen silent.
	settleTime = 5 * time.Minute
	// manyNames is how many pairs a sentence names, and mostLeft how many are left with a reason: one log entry has room
	// for so much.
	manyNames, mostLeft, longestReason = 5, 500, 300
)

// Pair is a pair as the leader has it.
type Pair struct {
	Record  pair.Record
	Watch   pair.Watch
	Drained bool // its mirror's host is
}

// Program is what a host's agent says of the program that it ran last for a campaign.
type Program struct {
	Campaign string
	Ended    bool
	OK       bool
	Detail   string // how it ended, for people
}

// Sight is what the leader sees of what a campaign is about.
type Sight struct {
	Pairs    []Pair                  // all that have a host, or a step, of the campaign
	Programs map[pair.HostID]Program // of hosts whose agents are heard
	Nodes    []pair.Node             // of the witness; only a drain needs them
	// Drained are the hosts that drains have emptied. They may be switched off at any time, and their nodes with them.
	Drained []pair.Member
	Now     pair.Instant
}

// Watch is what one leader remembers of a campaign.
type Watch struct {
	begun bool
	since pair.Instant // since when nothing was under way
	// checking says that only the safety check is left, checkingSince from when on.
	checking      bool
	checkingSince pair.Instant
}

// Action is what the leader must do. The set is closed.
type Action interface{ action() }

// Ask asks a pair for what an operator could ask for.
type Ask struct {
	Pair pair.ID
	Wish pair.Wish
}

// Refresh asks a pair for recent reports of its hosts.
type Refresh struct{ Pair pair.ID }

// Move records how far a program on a host has come: before it is told to begin, so that no leader has it run twice.
type Move struct{ Step Step }

// Finish ends the campaign.
type Finish struct {
	Outcome Outcome
	Left    []Step
}

func (Ask) action()     {}
func (Refresh) action() {}
func (Move) action()    {}
func (Finish) action()  {}

// survey is how far a campaign has come.
type survey struct {
	todo   []Pair
	moving int    // pairs on which something is under way
	bare   []Pair // taken, and without a ready mirror yet
	failed []Step
}

// Next says what to do now. At the first step that fails it begins nothing more, and ends when nothing is under way.
func Next(c Campaign, w Watch, s Sight) (Watch, []Action) {
	host, program := c.current()
	v := c.survey(s, host)
	if !w.begun || v.moving > 0 {
		w.begun, w.since = true, s.Now
	}
	idle := v.moving == 0 && len(v.todo) == 0 && len(v.bare) == 0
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
		if v.moving+len(v.bare)+len(acts) >= c.AtOnce {
			break
		}
		switch {
		case !pair.MaySwitchOver(p.Record, p.Watch, s.Now) || c.Refusal(p, s.Now) != nil:
		case p.Watch.ReportsCurrent(p.Record, s.Now):
			acts = append(acts, Ask{Pair: p.Record.ID, Wish: c.wish()})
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
	case program == Begun: // whatever it does to the databases
		return c.runOn(host, program, w, s)
	case idle:
		return c.proceedIfSafe(host, w, s)
	case len(v.bare) > 0 && waited < settleTime, waited < readyTime:
		return w, nil
	}
	return w, []Action{c.leave(v, s)}
}

// proceedIfSafe ends the campaign, or starts its program on the next host, once every pair would keep serving without
// the hosts that are about to be worked on.
func (c Campaign) proceedIfSafe(host pair.HostID, w Watch, s Sight) (Watch, []Action) {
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
		risks, timeout = Risks([]pair.HostID{host}, s, w.checkingSince), max(timeout, readyTime)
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

// current is the host whose turn it is in a Run, and how far its program has come; empty: none is left.
func (c Campaign) current() (pair.HostID, State) {
	for _, s := range c.Steps {
		if c.Kind == Run && s.Pair == "" && s.State != Done {
			return s.Host, s.State
		}
	}
	return "", 0
}

func (c Campaign) survey(s Sight, current pair.HostID) (v survey) {
	steps := make(map[pair.ID][]Step, len(c.Steps))
	for _, step := range c.Steps {
		steps[step.Pair] = append(steps[step.Pair], step)
		if step.State == Failed {
			v.failed = append(v.failed, step)
		}
	}
	for _, p := range s.Pairs {
		its := steps[p.Record.ID]
		taken := slices.ContainsFunc(its, func(s Step) bool { return s.State == Done })
		under := p.Record.Procedure != nil && p.Record.Procedure.Campaign == c.ID ||
			slices.ContainsFunc(its, func(s Step) bool { return s.State == Begun })
		switch wanted := c.wants(p.Record, its, current); {
		case under, wanted && p.Watch.Pending.Active, c.arriving(p.Record, current):
			v.moving++
		case wanted:
			v.todo = append(v.todo, p)
		case (taken || current != "" && has(p.Record, current)) && !c.recovered(p, s.Now):
			v.bare = append(v.bare, p)
		}
	}
	return v
}

// wants says whether there is something to do for a pair that nothing is under way for.
func (c Campaign) wants(r pair.Record, its []Step, current pair.HostID) bool {
	waits := slices.IndexFunc(its, func(s Step) bool { return s.State == Waiting })
	switch c.Kind {
	case Drain:
		return slices.Contains(c.Hosts, r.Primary)
	case Run:
		return r.Primary == current
	case Undrain:
		return waits >= 0 && r.Mirror == its[waits].Host
	default:
		return waits >= 0
	}
}

// arriving says whether somebody else is bringing a primary to a host that is to be empty.
func (c Campaign) arriving(r pair.Record, current pair.HostID) bool {
	empty := func(host pair.HostID) bool {
		return c.Kind == Drain && slices.Contains(c.Hosts, host) || current != "" && host == current
	}
	p := r.Procedure
	return p != nil && p.Campaign != c.ID && p.Target != r.Primary && empty(p.Target) ||
		r.Drill != nil && empty(r.Drill.Home)
}

func has(r pair.Record, host pair.HostID) bool {
	_, member := r.Member(host)
	return member
}

// settled says whether the pair would fail over again, as far as its record says; a paused one never does.
func settled(r pair.Record) bool { return r.Armed() || r.Mode != pair.ModeAutomatic }

// recovered reports whether a pair that the campaign has touched needs no more waiting for. A drained host is about to
// go away, so its failed readiness checks must not hold up the drain.
func (c Campaign) recovered(p Pair, now pair.Instant) bool {
	switch {
	case c.Kind == Drain:
		return settled(p.Record) || pair.SettledForDrain(p.Record, p.Watch, now) // only an older agent arms now
	case p.Record.Mode != pair.ModeAutomatic:
		return pair.PredictUninterrupted(p.Record, p.Watch, now, pair.Lost{}).Fate == pair.FateServes
	}
	return pair.PredictNextFault(p.Record, p.Watch, now).Fate == pair.FateMoves
}

func (c Campaign) wish() pair.Wish {
	reason := c.Title()
	if c.Reason != "" {
		reason += ": " + c.Reason
	}
	if c.Kind == Restart {
		return pair.WishRestart{Campaign: c.ID, By: c.By, Reason: reason}
	}
	return pair.WishSwitchover{Campaign: c.ID, By: c.By, Reason: reason}
}

// Refusal says why a pair's step cannot begin now; nil: it can.
func (c Campaign) Refusal(p Pair, now pair.Instant) *pair.Refusal {
	r := p.Record
	cameBack := func(s Step) bool { return s.Pair == r.ID && s.Host == r.Primary && s.State == Done }
	switch {
	case p.Drained:
		return &pair.Refusal{Reason: ReasonDrained, Detail: fmt.Sprintf("its mirror %s is drained too", r.Mirror),
			Do: "undrain " + string(r.Mirror)}
	case c.Kind != Restart && slices.ContainsFunc(c.Steps, cameBack):
		return &pair.Refusal{Reason: ReasonCameBack, Do: "see witnessctl events " + r.Name,
			Detail: fmt.Sprintf("it had left %s, and came back in a failover", r.Primary)}
	}
	_, acts := pair.Step(r, p.Watch, pair.Ask{Wish: c.wish()}, now)
	for _, a := range acts {
		if reply, ok := a.(pair.Reply); ok && reply.Refusal != nil {
			return reply.Refusal
		}
	}
	if !settled(r) { // its clients would wait for what the mirror lacks
		return &pair.Refusal{Reason: pair.ReasonExposed, Do: "see witnessctl pair explain " + r.Name,
			Detail: fmt.Sprintf("its mirror %s does not have everything yet", r.Mirror)}
	}
	return nil
}

// runOn has the program run on a host that is empty, and waits for its end.
func (c Campaign) runOn(host pair.HostID, state State, w Watch, s Sight) (Watch, []Action) {
	if state == Waiting {
		w.since = s.Now
		return w, []Action{Move{Step{Host: host, State: Begun}}}
	}
	p, heard := s.Programs[host]
	switch {
	case heard && p.Campaign == c.ID && p.Ended && p.OK:
		return w, []Action{Move{Step{Host: host, State: Done, Detail: p.Detail}}}
	case heard && p.Campaign == c.ID && p.Ended:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: ReasonStepFailed, Detail: p.Detail}}}
	case heard && p.Campaign == c.ID:
		w.since = s.Now
	case heard && s.Now.Sub(w.since) >= readyTime:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: ReasonStepFailed,
			Detail: "its agent has not begun the program: is it of an older release?"}}}
	case !heard && s.Now.Sub(w.since) >= settleTime:
		return w, []Action{Move{Step{Host: host, State: Failed, Reason: pair.ReasonHostSilent,
			Detail: fmt.Sprintf("its agent was not heard for %v while the program ran", settleTime)}}}
	}
	return w, nil
}

// leave ends a campaign that has waited long enough, and names the pairs.
func (c Campaign) leave(v survey, s Sight) Finish {
	f := Finish{Outcome: Outcome{Reason: ReasonNotReady}}
	var why []string
	for _, p := range v.todo[:min(len(v.todo), mostLeft)] {
		step := Step{Pair: p.Record.ID, Host: p.Record.Primary, State: Left}
		if i := slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == step.Pair && s.State == Waiting }); i >= 0 {
			step.Host = c.Steps[i].Host
		}
		if bad := c.Refusal(p, s.Now); bad != nil {
			step.Reason, step.Detail = bad.Reason, bad.Detail[:min(len(bad.Detail), longestReason)]
		}
		f.Left = append(f.Left, step)
	}
	if len(v.todo) > 0 {
		why = append(why, names(v.todo)+" cannot be moved now")
	}
	if len(v.bare) > 0 {
		why = append(why, names(v.bare)+" cannot fail over yet")
	}
	f.Outcome.Detail = strings.Join(why, "; ")
	return f
}

func (c Campaign) whatFailed(failed Step, s Sight) string {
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
		return "no primary is left; moved away: " + counted(pairs, "pair")
	case Undrain:
		return "back: " + counted(pairs, "pair")
	case Restart:
		return "restarted: " + counted(pairs, "pair")
	default:
		return "it ran on " + counted(hosts, "host")
	}
}

func counted(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}

func names(pairs []Pair) string {
	var list []string
	for _, p := range pairs[:min(len(pairs), manyNames)] {
		list = append(list, p.Record.Name)
	}
	text := strings.Join(list, ", ")
	if more := len(pairs) - manyNames; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
