package campaign

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Kind is what a campaign does.
type Kind int

// The kinds of campaigns.
const (
	Drain        Kind = iota + 1 // move primaries off hosts, and block planned moves to those hosts
	Undrain                      // move back the primaries that drains have moved
	Restart                      // restart both databases of each pair
	Run                          // run a script on each host while it has no primary
	SiteSwitch                   // move pairs to another site without loss
	SiteFailover                 // promote replicas by force after the loss of a site
	Switchover                   // switch one pair over to its mirror
)

// String names the kind.
func (k Kind) String() string {
	return enumName([]string{"drain", "undrain", "restart", "run", "site switch", "site failover", "switchover"}, int(k))
}

// State is the progress of a step.
type State int

// The states of a step.
const (
	Waiting State = iota + 1
	Begun
	Done
	Failed // attempted without success
	Left   // never attempted
)

// String names the state.
func (s State) String() string {
	return enumName([]string{"waiting", "begun", "done", "failed", "left"}, int(s))
}

func enumName(words []string, i int) string {
	if i < 1 || i > len(words) {
		return "unspecified"
	}
	return words[i-1]
}

// Step is a campaign's work on one pair or on one host.
type Step struct {
	Pair pair.ID // empty if the step runs a script on the host
	// Host is the host that the primary leaves or returns to, or on which the script runs. In a site switch or
	// failover it is the new primary, and empty while there is none.
	Host   pair.HostID
	State  State
	Reason pair.Reason // why it failed or was left
	Detail string      // explanation for display
	// Epoch is the epoch in which the campaign expects the pair: for a site failover that of the plan, and otherwise
	// the one between two procedures of the same step.
	Epoch  protocol.Epoch
	Impact *pair.Impact // of a site failover's promotion
	// Replica is set if the step restarts only the replica on Host. Its failure is only a warning.
	Replica bool
}

// Outcome is how a campaign ended.
type Outcome struct {
	Done   bool // false: stopped, or something failed or was left
	Reason pair.Reason
	Detail string
	Ended  int64 // wall-clock milliseconds, for display and for CommitsReleasedUntil
	// Boots identifies the boot of each of a drain's hosts at its end, in four bytes; zeros or empty: unknown.
	Boots string
}

// The reasons that campaigns add to those of package pair.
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
	ReasonMissed     pair.Reason = "SCHEDULE_MISSED"
)

// Campaign is the replicated state of a rolling operation. Its slices and its outcome are never changed in place.
type Campaign struct {
	ID      string
	Kind    Kind
	Hosts   []pair.HostID // for Drain and Undrain
	Place   string        // the location that selected Hosts, if any (see Selectors); for Switchover, the pair's name
	Program string        // for Run: the script's name in the agents' configurations
	To      string        // for Switchover, SiteSwitch and SiteFailover: the selector of the target hosts
	SiteOff string        // for SiteFailover: the KEY=VALUE site that the operator has confirmed to be off
	// KeepSynchronous is set for a Drain whose pairs arm again. Any other drain releases commits; see ReleasesCommits.
	KeepSynchronous bool
	// AcceptDiscard is passed on to each switchover and restart; see [pair.Procedure].
	AcceptDiscard bool
	// AtOnce limits how many pairs the campaign may leave without a ready mirror at the same time.
	AtOnce  int
	By      string
	Reason  string
	Started int64 // wall-clock milliseconds, for display and for IsUnattendedIn
	At      int64 // wall-clock milliseconds before which no step starts; 0: not scheduled
	Steps   []Step
	Outcome *Outcome // nil while it is under way
}

// UnderWay reports whether the campaign is still running.
func (c Campaign) UnderWay() bool { return c.Outcome == nil }

// Follow updates a pair's step when a procedure of this campaign starts or ends. It runs during the ledger's
// Apply, so the text that it stores is replicated state and must not be reworded.
func (c Campaign) Follow(before, after pair.Record) Campaign {
	if c.Kind.MovesSite() {
		if step, changed := c.FollowSite(before, after); changed {
			return c.Move(step)
		}
		return c
	}
	if p := after.Procedure; p != nil && p.Campaign == c.ID && before.Procedure == nil {
		step := Step{Pair: after.ID, Host: before.Primary}
		i := c.findStep(after.ID, Waiting)
		if i >= 0 {
			step = c.Steps[i]
		}
		step.State = Begun
		return c.withStep(i, step)
	}
	p := before.Procedure
	if p == nil || p.Campaign != c.ID || after.Procedure != nil {
		return c
	}
	i := c.findStep(after.ID, Begun)
	if i < 0 {
		return c
	}
	step := c.Steps[i].withOutcome(p.ID, after.Last)
	if p.Kind == pair.KindExchange && step.State == Done { // an undrain's switchover is still to come
		step.State = Waiting
		step.Epoch = after.Epoch
		if !c.UnderWay() {
			step.State = Left
		}
	}
	return c.withStep(i, step)
}

// withOutcome ends a step as its procedure has ended.
func (s Step) withOutcome(procedure string, last *pair.Outcome) Step {
	switch {
	case last == nil || last.Procedure.ID != procedure: // the witness was restored
		s.State = Failed
		s.Detail = "how it ended is not known"
	case last.Done:
		s.State = Done
	default:
		s.State = Failed
		s.Reason = last.Reason
		s.Detail = last.Detail
	}
	return s
}

// Move updates a step that is not a pair's procedure, such as a script on a host.
func (c Campaign) Move(step Step) Campaign {
	key := c.keyOf(step)
	return c.withStep(slices.IndexFunc(c.Steps, func(s Step) bool { return c.keyOf(s) == key }), step)
}

// MoveAll is Move for one step after the other, but copies the steps exactly once.
func (c Campaign) MoveAll(steps []Step) Campaign {
	c.Steps = slices.Clone(c.Steps)
	index := make(map[stepKey]int, len(c.Steps))
	for i, step := range slices.Backward(c.Steps) {
		index[c.keyOf(step)] = i
	}
	for _, step := range steps {
		if i, known := index[c.keyOf(step)]; known {
			c.Steps[i] = step
		} else {
			index[c.keyOf(step)] = len(c.Steps)
			c.Steps = append(c.Steps, step)
		}
	}
	return c
}

// stepKey identifies a step within its campaign.
type stepKey struct {
	pair pair.ID
	host pair.HostID
}

func (c Campaign) keyOf(s Step) stepKey {
	if c.Kind.MovesSite() {
		return stepKey{pair: s.Pair}
	}
	return stepKey{s.Pair, s.Host}
}

// End ends the campaign. Steps that are still waiting become Done if it succeeded, because they needed no work,
// and Left otherwise.
func (c Campaign) End(o Outcome, left []Step) Campaign {
	c = c.MoveAll(left)
	for i := range c.Steps {
		switch s := &c.Steps[i]; {
		case s.State == Begun && c.Kind == SiteSwitch: // its remaining procedures never start
			s.State = Left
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

// findStep returns the index of the pair's first step in the given state, or -1. A pair's steps run in their order.
func (c Campaign) findStep(id pair.ID, state State) int {
	return slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == id && s.State == state })
}

// withStep replaces step i, or appends the step if i is negative. It copies the slice, which readers may still
// hold.
func (c Campaign) withStep(i int, step Step) Campaign {
	c.Steps = slices.Clone(c.Steps)
	if i < 0 {
		c.Steps = append(c.Steps, step)
	} else {
		c.Steps[i] = step
	}
	return c
}

// Title describes the campaign as a noun phrase. The ledger's Apply stores it in events, so keep its wording.
func (c Campaign) Title() string {
	where := c.Place
	switch {
	case where != "":
	case len(c.Hosts) == 1:
		where = string(c.Hosts[0])
	default:
		where = countText(len(c.Hosts), "host")
	}
	switch c.Kind {
	case Drain, Undrain:
		return fmt.Sprintf("%v of %s", c.Kind, where)
	case Run:
		return fmt.Sprintf("run of %s", c.Program)
	case Switchover, SiteSwitch, SiteFailover:
		return fmt.Sprintf("%v of %s to %s", c.Kind, cmp.Or(c.Place, countText(len(c.Steps), "pair")), c.targetText())
	default:
		return fmt.Sprintf("%v of %s", c.Kind, countText(c.countSteps(func(s *Step) bool { return !s.Replica }), "pair"))
	}
}

func (c Campaign) countSteps(counts func(*Step) bool) (n int) {
	for i := range c.Steps {
		if counts(&c.Steps[i]) {
			n++
		}
	}
	return n
}

// Why describes who requested the campaign, and why.
func (c Campaign) Why() string {
	if c.Reason == "" {
		return "by " + c.By
	}
	return "by " + c.By + ": " + c.Reason
}

// Drained returns the hosts to which no planned change may move a primary, each with the responsible campaign.
// all must be ordered oldest first.
func Drained(all []Campaign) map[pair.HostID]Campaign {
	drained := map[pair.HostID]Campaign{}
	for _, c := range all {
		for _, host := range c.Hosts {
			switch c.Kind {
			case Drain:
				drained[host] = c
			case Undrain:
				delete(drained, host)
			case Restart, Run, Switchover, SiteSwitch, SiteFailover:
			}
		}
		for _, s := range c.Steps {
			if s.Pair == "" && s.State == Begun && c.UnderWay() { // a script is running on the host
				drained[s.Host] = c
			}
		}
	}
	return drained
}

// Moved returns the pairs that drains have moved off a host and that have not been moved back.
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

// MaxRetained limits the number of retained campaigns.
const MaxRetained = 100

// Prune returns the campaigns to retain: the newest, those that are running, and those that still affect a host.
// exists reports whether a pair still exists.
func Prune(all []Campaign, exists func(pair.ID) bool) []Campaign {
	const newest = 20
	drained := Drained(all)
	matters := map[pair.HostID]bool{}
	for _, c := range all {
		for _, host := range c.Hosts {
			_, known := drained[host]
			matters[host] = known || slices.ContainsFunc(Moved(all, host), exists)
		}
	}
	of := func(host pair.HostID) bool { return matters[host] }
	// An undrain must be retained as long as its drain, or the host would appear drained again.
	for more := true; more; {
		more = false
		for _, c := range all {
			for _, host := range c.Hosts {
				if c.Kind == Drain && !matters[host] && slices.ContainsFunc(c.Hosts, of) {
					matters[host] = true
					more = true
				}
			}
		}
	}
	var kept []Campaign
	for i, c := range all {
		if len(all)-i <= newest || c.UnderWay() || (c.Kind != Restart && slices.ContainsFunc(c.Hosts, of)) {
			kept = append(kept, c)
		}
	}
	return kept
}
