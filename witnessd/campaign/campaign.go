package campaign

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Kind is what a campaign does.
type Kind int

// The kinds of campaigns.
const (
	Drain   Kind = iota + 1 // primaries leave hosts, and no planned change brings one there
	Undrain                 // what drains have moved away comes back
	Restart                 // both databases of each pair start anew
	Run                     // a program runs on each host, while no primary is there
)

// String names the kind.
func (k Kind) String() string { return name([]string{"drain", "undrain", "restart", "run"}, int(k)) }

// State is how far a step has come.
type State int

// The states of a step.
const (
	Waiting State = iota + 1
	Begun
	Done
	Failed // it was tried
	Left   // it was never tried
)

// String names the state.
func (s State) String() string {
	return name([]string{"waiting", "begun", "done", "failed", "left"}, int(s))
}

func name(words []string, i int) string {
	if i < 1 || i > len(words) {
		return "unspecified"
	}
	return words[i-1]
}

// Step is what a campaign does with one pair, or on one host.
type Step struct {
	Pair pair.ID // empty: a program runs on the host
	// Host is the one that the primary leaves, or goes back to, or that the program runs on.
	Host   pair.HostID
	State  State
	Reason pair.Reason // why it failed or was left
	Detail string      // the same for people
}

// Outcome is how a campaign ended.
type Outcome struct {
	Done   bool // false: stopped, or something failed or was left
	Reason pair.Reason
	Detail string
	Ended  int64 // wall-clock milliseconds, for people and for CommitsReleasedUntil
}

// The reasons of campaigns, beside those of package pair.
const (
	ReasonUnknown    pair.Reason = "NO_SUCH_CAMPAIGN"
	ReasonEnded      pair.Reason = "CAMPAIGN_ENDED"
	ReasonTooMany    pair.Reason = "TOO_MANY_CAMPAIGNS"
	ReasonStepFailed pair.Reason = "STEP_FAILED"
	ReasonNotReady   pair.Reason = "PAIRS_NOT_READY"
	ReasonDrained    pair.Reason = "HOST_DRAINED"
	ReasonNotDrained pair.Reason = "HOST_NOT_DRAINED"
	ReasonCameBack   pair.Reason = "PRIMARY_CAME_BACK"
	ReasonNotSafe    pair.Reason = "NOT_SAFE"
	ReasonUnderWay   pair.Reason = "CAMPAIGN_UNDER_WAY"
)

// Campaign is the replicated state of a campaign. What it points to is never changed in place.
type Campaign struct {
	ID      string
	Kind    Kind
	Hosts   []pair.HostID // Drain, Undrain: which
	Place   string        // what the operator named instead, KEY=VALUE; empty: hosts
	Program string        // Run: by its name in the agents' configurations
	// AtOnce bounds how many pairs may be without a ready mirror at once because of it.
	AtOnce  int
	By      string
	Reason  string
	Started int64 // wall-clock milliseconds, for people only
	Steps   []Step
	Outcome *Outcome // nil while it is under way
}

// UnderWay says whether something may still begin.
func (c Campaign) UnderWay() bool { return c.Outcome == nil }

// Follow takes in a change of a pair's record: a procedure that the campaign has begun, or the end of one.
func (c Campaign) Follow(before, after pair.Record) Campaign {
	if p := after.Procedure; p != nil && p.Campaign == c.ID && before.Procedure == nil {
		step, i := Step{Pair: after.ID, Host: before.Primary}, c.index(after.ID, Waiting)
		if i >= 0 {
			step = c.Steps[i]
		}
		step.State = Begun
		return c.with(i, step)
	}
	p := before.Procedure
	if p == nil || p.Campaign != c.ID || after.Procedure != nil {
		return c
	}
	i := c.index(after.ID, Begun)
	if i < 0 {
		return c
	}
	step := c.Steps[i]
	switch last := after.Last; {
	case last == nil || last.Procedure.ID != p.ID: // the witness was restored
		step.State, step.Detail = Failed, "how it ended is not known"
	case last.Done:
		step.State = Done
	default:
		step.State, step.Reason, step.Detail = Failed, last.Reason, last.Detail
	}
	return c.with(i, step)
}

// Move takes in what became of a step that is no pair's procedure: a program that runs on a host.
func (c Campaign) Move(step Step) Campaign {
	i := slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == step.Pair && s.Host == step.Host })
	return c.with(i, step)
}

// End ends the campaign. What still waits had nothing to do if all is done, and else was left.
func (c Campaign) End(o Outcome, left []Step) Campaign {
	for _, step := range left {
		c = c.Move(step)
	}
	c.Steps = slices.Clone(c.Steps)
	for i := range c.Steps {
		switch s := &c.Steps[i]; {
		case s.State != Waiting:
		case o.Done:
			s.State = Done
		default:
			s.State = Left
		}
	}
	c.Outcome = &o
	return c
}

// index finds the step of a pair that is in a state; -1: none.
func (c Campaign) index(id pair.ID, state State) int {
	return slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == id && s.State == state })
}

// with replaces a step, or adds it if i is negative. Readers hold the old ones.
func (c Campaign) with(i int, step Step) Campaign {
	c.Steps = slices.Clone(c.Steps)
	if i < 0 {
		c.Steps = append(c.Steps, step)
	} else {
		c.Steps[i] = step
	}
	return c
}

// Title says what a campaign does, as a noun.
func (c Campaign) Title() string {
	where := c.Place
	switch {
	case where != "":
	case len(c.Hosts) == 1:
		where = string(c.Hosts[0])
	default:
		where = counted(len(c.Hosts), "host")
	}
	switch c.Kind {
	case Drain, Undrain:
		return fmt.Sprintf("%v of %s", c.Kind, where)
	case Run:
		return fmt.Sprintf("run of %s", c.Program)
	default:
		return fmt.Sprintf("%v of %s", c.Kind, counted(len(c.Steps), "pair"))
	}
}

// Why says who asked for the campaign, and why, for people.
func (c Campaign) Why() string {
	if c.Reason == "" {
		return "by " + c.By
	}
	return "by " + c.By + ": " + c.Reason
}

// Drained are the hosts that no planned change brings a primary to, each with the campaign that keeps it so. all are in
// the order in which they began.
func Drained(all []Campaign) map[pair.HostID]Campaign {
	drained := map[pair.HostID]Campaign{}
	for _, c := range all {
		for _, host := range c.Hosts {
			switch c.Kind {
			case Drain:
				drained[host] = c
			case Undrain:
				delete(drained, host)
			case Restart, Run:
			}
		}
		for _, s := range c.Steps {
			if s.Pair == "" && s.State == Begun && c.UnderWay() { // a program runs there
				drained[s.Host] = c
			}
		}
	}
	return drained
}

// Moved are the pairs that drains have moved away from a host and that were not brought back since.
func Moved(all []Campaign, host pair.HostID) (moved []pair.ID) {
	for _, c := range all {
		if c.Kind != Drain && c.Kind != Undrain {
			continue
		}
		for _, s := range c.Steps {
			if s.Host != host || s.State == Failed || s.State == Left {
				continue
			}
			moved = slices.DeleteFunc(moved, func(id pair.ID) bool { return id == s.Pair })
			if c.Kind == Drain && s.State == Done {
				moved = append(moved, s.Pair)
			}
		}
	}
	return moved
}

// Most is how many campaigns are kept.
const Most = 100

// Keep lets go of campaigns that nobody will ask for any more: not of the newest ones, nor of one that is under way or
// still matters to a host. there says whether a pair still exists.
func Keep(all []Campaign, there func(pair.ID) bool) []Campaign {
	const newest = 20
	drained := Drained(all)
	matters := map[pair.HostID]bool{}
	for _, c := range all {
		for _, host := range c.Hosts {
			_, known := drained[host]
			matters[host] = known || slices.ContainsFunc(Moved(all, host), there)
		}
	}
	of := func(host pair.HostID) bool { return matters[host] }
	// What undrains a host must not be forgotten before what has drained it.
	for more := true; more; {
		more = false
		for _, c := range all {
			for _, host := range c.Hosts {
				if c.Kind == Drain && !matters[host] && slices.ContainsFunc(c.Hosts, of) {
					matters[host], more = true, true
				}
			}
		}
	}
	var kept []Campaign
	for i, c := range all {
		if len(all)-i <= newest || c.UnderWay() || c.Kind != Restart && slices.ContainsFunc(c.Hosts, of) {
			kept = append(kept, c)
		}
	}
	return kept
}
