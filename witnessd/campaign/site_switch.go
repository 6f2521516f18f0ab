package campaign

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// A site switch takes up to three procedures for each pair: the target becomes the mirror, a switchover promotes it,
// and a spare in its site becomes the mirror. The pair is valid after each. The next procedure follows from the roles
// in the record, so a new leader and a repeated command both resume where the pair stands.

// chooseTarget returns the matching host that is closest to being the primary, or "".
func (c Campaign) chooseTarget(p Pair, now pair.Instant) pair.HostID {
	r := p.Record
	for _, host := range [...]pair.HostID{r.Primary, r.Mirror} {
		if c.isTarget(r, host) {
			return host
		}
	}
	return cmp.Or(
		chooseReplica(p, now, func(x pair.Replica) bool { return x.Spare && c.isTarget(r, x.Host) }),
		chooseReplica(p, now, func(x pair.Replica) bool { return c.isTarget(r, x.Host) }))
}

// chooseReplica returns the first eligible replica that could become the mirror now, else any eligible one, else "".
func chooseReplica(p Pair, now pair.Instant, eligible func(pair.Replica) bool) (first pair.HostID) {
	for _, x := range p.Record.Replicas.All() {
		switch {
		case !eligible(x):
		case pair.ReplicaUsable(p.Record, p.Watch, x.Host, now):
			return x.Host
		case first == "":
			first = x.Host
		}
	}
	return first
}

// chooseMirror returns the mirror that the pair should have once the target is its primary.
func chooseMirror(p Pair, target pair.HostID, now pair.Instant) pair.HostID {
	r := p.Record
	mirror := cmp.Or(r.Partner(target), r.Primary)
	site := r.SiteOf(target)
	switch {
	case site == "" || r.SiteOf(mirror) == site:
		return mirror
	case r.IsReplica(target) && r.SiteOf(r.Mirror) == site:
		mirror = r.Mirror // the last spare by then
	}
	local := func(x pair.Replica) bool { return x.Spare && x.Host != target && x.Place.Site() == site }
	return cmp.Or(chooseReplica(p, now, local), mirror)
}

// isHalfSwitched reports whether the pair's primary is at the target, and only its mirror has yet to follow.
func (c Campaign) isHalfSwitched(r pair.Record) bool {
	return c.Kind == SiteSwitch && c.isTarget(r, r.Primary) && chooseMirror(Pair{Record: r}, r.Primary, 0) != r.Mirror
}

// planSwitch returns a pair's next request, or why the pair must wait, or neither if its switch is complete.
func (c Campaign) planSwitch(p Pair, target pair.HostID, now pair.Instant) (pair.AdminRequest, *pair.Refusal) {
	r := p.Record
	switch target {
	case "":
		return nil, c.refuseNoTarget(r)
	case r.Primary:
		if mirror := chooseMirror(p, target, now); mirror != r.Mirror {
			return c.exchangeRequest(mirror), c.checkRequest(p, c.exchangeRequest(mirror), now)
		}
		if p.Drained && pair.SettledForDrain(r, p.Watch, now) {
			return nil, nil
		}
		return nil, cmp.Or(checkServing(p, now), checkReplicating(p, r.Mirror, now), checkProtected(p, now))
	case r.Mirror:
		return c.adminRequest(), cmp.Or(c.checkSwitchover(p, now), checkReplicating(p, target, now))
	}
	return c.exchangeRequest(target), c.checkFuturePrimary(p, target, now)
}

// followSwitch turns the state of a procedure into that of the pair's whole switch.
func (c Campaign) followSwitch(step Step, r pair.Record) (Step, bool) {
	i := slices.IndexFunc(c.Steps, func(s Step) bool { return s.Pair == r.ID })
	if i < 0 {
		return step, false
	}
	step.Host = c.Steps[i].Host
	step.Epoch = r.Epoch
	switch {
	case step.State == Failed && c.UnderWay():
		return step, true // a failover may follow, so the roles are added at the end
	case step.State == Failed:
	case c.UnderWay():
		step.State = Begun
	default:
		step.State = Left
	}
	return step.withRoles(r), true
}

// withRoles adds where the pair stands to a step's detail. The ledger's Apply stores the text, so keep its wording.
func (s Step) withRoles(r pair.Record) Step {
	if s.Detail != "" {
		s.Detail += "; "
	}
	s.Detail += rolesText(r, r.Primary, r.Mirror)
	return s
}

func rolesText(r pair.Record, primary, mirror pair.HostID) string {
	text := fmt.Sprintf("primary %s, mirror %s", primary, mirror)
	if a, b := r.SiteOf(primary), r.SiteOf(mirror); a != b && a != "" && b != "" {
		text += " in another site"
	}
	return text
}

// switchRound is one evaluation of a site switch.
type switchRound struct {
	acts     []Action
	busy     bool          // a pair's change is in progress
	occupied int           // the pairs that count against AtOnce
	failed   []Step        // with the current roles of their pairs
	blocked  []Step        // as they would be left if the campaign ended now
	timeout  time.Duration // how long to wait for those
}

// nextSiteSwitch is [Next] for a site switch. After a failure it starts no other pair, but completes those that are
// halfway.
func (c Campaign) nextSiteSwitch(w Watch, s FleetView) (Watch, []Action) {
	var v switchRound
	var queued, last []*Pair
	index := c.indexSteps()
	failed := slices.IndexFunc(c.Steps, func(s Step) bool { return s.State == Failed })
	for i := range s.Pairs {
		p := &s.Pairs[i]
		j, selected := index[p.Record.ID]
		if !selected || c.Steps[j].State == Done {
			continue
		}
		switch r, step := &p.Record, c.Steps[j]; {
		case step.State == Failed:
			v.busy = v.busy || r.IsBusy() || p.Watch.Pending.Active
			v.failed = append(v.failed, step.withRoles(*r))
		case r.Procedure != nil && r.Procedure.Campaign == c.ID:
			v.busy = true
			v.occupied = v.occupied + 1
			w.since = s.Now
		case p.Watch.Pending.Active:
			v.busy = true
			v.occupied = v.occupied + 1
		case step.State == Begun && (r.Primary != step.Host || checkProtected(*p, s.Now) != nil):
			v.occupied++
			c.advanceSwitch(&v, *p, step, s.Now)
		case step.State == Begun: // a spare that is down must not hold up the other pairs
			queued = slices.Insert(queued, 0, p)
		case failed >= 0:
		case s.Now.Sub(w.since) < readyTimeout && isTargetUnready(p, step.Host, s.Now):
			v.timeout = max(v.timeout, readyTimeout)
		case r.Procedure != nil: // as in startSteps
			last = append(last, p)
		default:
			queued = append(queued, p)
		}
	}
	for _, p := range append(queued, last...) {
		if v.occupied < c.AtOnce && c.advanceSwitch(&v, *p, c.Steps[index[p.Record.ID]], s.Now) {
			v.occupied++
		}
	}
	if len(v.acts) > 0 {
		w.since = s.Now
	}
	if len(v.acts) > 0 || v.busy || s.Now.Sub(w.since) < v.timeout {
		return w, v.acts
	}
	if failed >= 0 && len(v.failed) == 0 { // the pair has been removed
		v.failed = []Step{c.Steps[failed]}
	}
	return w, []Action{c.finishSiteSwitch(v, s)}
}

// finishSiteSwitch ends a site switch that has nothing left to wait for.
func (c Campaign) finishSiteSwitch(v switchRound, s FleetView) Finish {
	left := slices.Concat(v.failed, v.blocked)
	reason := ReasonNotReady
	if len(left) == 0 {
		return Finish{Outcome: Outcome{Done: true, Detail: c.whatWasDone()}}
	}
	if len(v.failed) > 0 {
		reason = ReasonStepFailed
	}
	return Finish{
		Outcome: Outcome{Reason: reason, Detail: c.whatFailed(left[0], s) + "; " + c.whatWasDone()},
		Left:    left[:min(len(left), maxLeftSteps)],
	}
}

// isTargetUnready is a check without text, for the thousands of pairs that wait if the target site is down.
func isTargetUnready(p *Pair, target pair.HostID, now pair.Instant) bool {
	if target == p.Record.Mirror {
		return !pair.MaySwitchOver(p.Record, p.Watch, now)
	}
	return p.Record.IsReplica(target) && !pair.ReplicaUsable(p.Record, p.Watch, target, now)
}

// advanceSwitch adds an idle pair's next action to the round, and reports whether that starts a procedure.
func (c Campaign) advanceSwitch(v *switchRound, p Pair, step Step, now pair.Instant) bool {
	r := p.Record
	switch request, bad := c.planSwitch(p, step.Host, now); {
	case step.State == Begun && r.Epoch > step.Epoch && r.Primary != step.Host:
		// Starting over could move the primary back and forth for as long as the target keeps failing.
		bad = &pair.Refusal{Reason: pair.ReasonStaleEpoch, Detail: "a failover or another change has intervened"}
		v.acts = append(v.acts, Move{step.withRefusal(Failed, bad)})
	case bad != nil:
		v.blocked = append(v.blocked, step.withRefusal(Left, bad).withRoles(r))
		if r.Primary == step.Host && checkProtected(p, now) != nil {
			v.timeout = recoveryTimeout
		} else if step.Host != "" {
			v.timeout = max(v.timeout, readyTimeout)
		}
	case request == nil:
		step.State = Done
		step.Detail = ""
		v.acts = append(v.acts, Move{step.withRoles(r)})
	default:
		v.acts = append(v.acts, submitWhenCurrent(p, request, now))
		return true
	}
	return false
}
