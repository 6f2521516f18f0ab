package campaign

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Order is an operator's request for a campaign.
type Order struct {
	Kind    Kind
	Hosts   []pair.HostID // all kinds but Restart
	Place   string        // the location that selected Hosts, if any
	Pairs   []pair.ID     // Restart; SiteSwitch and SiteFailover, instead of Hosts
	Program string        // Run
	AtOnce  int
	Stay    bool // Undrain: do not move primaries back
	// To, SiteOff and KeepSynchronous are as in Campaign.
	To, SiteOff     string
	KeepSynchronous bool
}

// Plan builds the campaign for an order. records holds all pairs, and earlier holds all retained campaigns.
func Plan(o Order, records []pair.Record, earlier []Campaign) (Campaign, *pair.Refusal) {
	c := Campaign{Kind: o.Kind, Hosts: o.Hosts, Place: o.Place, Program: o.Program, AtOnce: o.AtOnce}
	switch o.Kind {
	case Drain:
		c.KeepSynchronous = o.KeepSynchronous
		for _, r := range records {
			if slices.Contains(o.Hosts, r.Primary) {
				c.Steps = append(c.Steps, Step{Pair: r.ID, Host: r.Primary, State: Waiting})
			}
		}
	case Undrain:
		return c.planUndrain(o, records, earlier)
	case SiteSwitch, SiteFailover:
		var s FleetView
		for _, r := range records {
			s.Pairs = append(s.Pairs, Pair{Record: r})
		}
		return PlanSite(o, s)
	case Switchover:
		return c.planSwitchover(o, records)
	case Restart:
		selected := toSet(o.Pairs)
		for _, r := range records {
			if selected[r.ID] {
				c.Steps = append(c.Steps, PlanReplicaRestarts(r)...)
				c.Steps = append(c.Steps, Step{Pair: r.ID, Host: r.Primary, State: Waiting})
			}
		}
	case Run:
		// Hosts with the fewest primaries go first, so that mirrors are done before their primaries move to them.
		// Hosts that have only replicas precede them all.
		primaries := map[pair.HostID]int{}
		isMember := map[pair.HostID]int{}
		for _, r := range records {
			primaries[r.Primary]++
			isMember[r.Primary], isMember[r.Mirror] = 1, 1
		}
		c.Hosts = nil
		for _, h := range slices.SortedFunc(slices.Values(o.Hosts), func(a, b pair.HostID) int {
			return cmp.Or(cmp.Compare(primaries[a], primaries[b]), cmp.Compare(isMember[a], isMember[b]), cmp.Compare(a, b))
		}) {
			c.Steps = append(c.Steps, Step{Host: h, State: Waiting})
		}
	}
	return c, nil
}

// PlanReplicaRestarts returns the steps that precede a pair's restart: PostgreSQL stops replaying if some of its limits
// are lower than the primary's. It runs during the ledger's Apply, so its result must not change.
func PlanReplicaRestarts(r pair.Record) (steps []Step) {
	for _, x := range r.Replicas.All() {
		steps = append(steps, Step{Pair: r.ID, Host: x.Host, State: Waiting, Replica: true})
	}
	return steps
}

// planUndrain adds a step for each pair that drains have moved off the hosts. A pair that is already back needs
// no work.
func (c Campaign) planUndrain(o Order, records []pair.Record, earlier []Campaign) (Campaign, *pair.Refusal) {
	drained := Drained(earlier)
	known := false
	for _, host := range o.Hosts {
		moved := Moved(earlier, host)
		known = known || len(moved) > 0 || drained[host].Kind == Drain
		for _, r := range records {
			if !o.Stay && mayReturn(r, host) && slices.Contains(moved, r.ID) {
				c.Steps = append(c.Steps, Step{Pair: r.ID, Host: host, State: Waiting})
			}
		}
	}
	if !known {
		return c, &pair.Refusal{Reason: ReasonNotDrained, Do: "see witnessctl host list",
			Detail: fmt.Sprintf("nothing was drained there (%v)", c.Title())}
	}
	return c, nil
}

// planSwitchover fixes the target now, so that a failover before a scheduled start cannot reverse the direction.
func (c Campaign) planSwitchover(o Order, records []pair.Record) (Campaign, *pair.Refusal) {
	for _, r := range records {
		if !slices.Contains(o.Pairs, r.ID) {
			continue
		}
		c.Place = r.Name
		c.To = "host=" + string(r.Mirror)
		if o.To != "" && o.To != c.To {
			return c, refuseNotMirror(r)
		}
		c.Steps = []Step{{Pair: r.ID, Host: r.Primary, State: Waiting}}
	}
	return c, nil
}

func refuseNotMirror(r pair.Record) *pair.Refusal {
	return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "see witnessctl pair show " + r.Name,
		Detail: fmt.Sprintf("the target is not the mirror of pair %s; that is %s", r.Name, r.Mirror)}
}

// Conflict returns a refusal if a running campaign works on the same hosts or the same pairs. Nothing holds up a
// site failover.
func (c Campaign) Conflict(all []Campaign) *pair.Refusal {
	for _, other := range all {
		if !other.UnderWay() || c.Kind == SiteFailover || c.Kind.SelectsPairs() != other.Kind.SelectsPairs() {
			continue
		}
		theirs := other.affectedIDs()
		for subject := range c.affectedIDs() {
			if theirs[subject] && other.IsScheduled() {
				return &pair.Refusal{Reason: ReasonUnderWay, Do: "cancel it first: witnessctl fleet stop " + other.ID,
					Detail: fmt.Sprintf("%s is %s", other.Title(), other.DescribeStart())}
			}
			if theirs[subject] {
				return &pair.Refusal{Reason: ReasonUnderWay, Detail: fmt.Sprintf("%s is under way (%s)", other.Title(), other.ID),
					Do: "wait for it to finish: " +
						"witnessctl fleet wait " + other.ID + ", or stop it: witnessctl fleet stop " + other.ID}
			}
		}
	}
	return nil
}

// SelectsPairs reports whether campaigns of this kind work on a fixed set of pairs, and not on hosts.
func (k Kind) SelectsPairs() bool { return k == Restart || k == Switchover || k.MovesSite() }

// affectedIDs returns the hosts that a campaign empties or fills, or the pairs that it restarts or moves.
func (c Campaign) affectedIDs() map[string]bool {
	all := map[string]bool{}
	for _, h := range c.Hosts {
		all[string(h)] = true
	}
	for _, s := range c.Steps {
		switch {
		case c.Kind.SelectsPairs():
			all[string(s.Pair)] = true
		case s.Pair == "":
			all[string(s.Host)] = true
		}
	}
	return all
}

// PlaceOf returns the location if the selectors consist of exactly one location, and "" otherwise.
func PlaceOf(where []string) string {
	if len(where) == 1 && !strings.HasPrefix(where[0], "host=") {
		return where[0]
	}
	return ""
}
