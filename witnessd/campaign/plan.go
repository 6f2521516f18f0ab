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
	Hosts   []pair.HostID // Drain, Undrain, Run
	Place   string        // the location that selected Hosts, if any
	Pairs   []pair.ID     // Restart
	Program string        // Run
	AtOnce  int
	Stay    bool // Undrain: do not move primaries back
}

// Plan builds the campaign for an order. records holds all pairs, and earlier holds all retained campaigns.
func Plan(o Order, records []pair.Record, earlier []Campaign) (Campaign, *pair.Refusal) {
	c := Campaign{Kind: o.Kind, Hosts: o.Hosts, Place: o.Place, Program: o.Program, AtOnce: o.AtOnce}
	switch o.Kind {
	case Drain:
		for _, r := range records {
			if slices.Contains(o.Hosts, r.Primary) {
				c.Steps = append(c.Steps, Step{Pair: r.ID, Host: r.Primary, State: Waiting})
			}
		}
	case Undrain:
		return c.planUndrain(o, records, earlier)
	case Restart:
		for _, r := range records {
			if slices.Contains(o.Pairs, r.ID) {
				c.Steps = append(c.Steps, Step{Pair: r.ID, Host: r.Primary, State: Waiting})
			}
		}
	case Run:
		// Hosts with the fewest primaries go first, so that mirrors are done before their primaries move to them.
		primaries := map[pair.HostID]int{}
		for _, r := range records {
			primaries[r.Primary]++
		}
		c.Hosts = nil
		for _, h := range slices.SortedFunc(slices.Values(o.Hosts), func(a, b pair.HostID) int {
			return cmp.Or(cmp.Compare(primaries[a], primaries[b]), cmp.Compare(a, b))
		}) {
			c.Steps = append(c.Steps, Step{Host: h, State: Waiting})
		}
	}
	return c, nil
}

// planUndrain adds a step for each pair that drains have moved off the hosts. A pair that is already back needs
// no work.
func (c Campaign) planUndrain(o Order, records []pair.Record, earlier []Campaign) (Campaign, *pair.Refusal) {
	drained, known := Drained(earlier), false
	for _, host := range o.Hosts {
		moved := Moved(earlier, host)
		known = known || len(moved) > 0 || drained[host].Kind == Drain
		for _, r := range records {
			if !o.Stay && hasMember(r, host) && slices.Contains(moved, r.ID) {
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

// Conflict returns a refusal if a running campaign works on the same hosts or restarts the same pairs.
func (c Campaign) Conflict(all []Campaign) *pair.Refusal {
	for _, other := range all {
		if !other.UnderWay() || (c.Kind == Restart) != (other.Kind == Restart) {
			continue
		}
		theirs := other.affectedIDs()
		for subject := range c.affectedIDs() {
			if theirs[subject] {
				return &pair.Refusal{Reason: ReasonUnderWay, Detail: fmt.Sprintf("%s is under way (%s)", other.Title(), other.ID),
					Do: "wait for it to finish: " +
						"witnessctl fleet wait " + other.ID + ", or stop it: witnessctl fleet stop " + other.ID}
			}
		}
	}
	return nil
}

// affectedIDs returns the hosts that a campaign empties or fills, or the pairs that it restarts.
func (c Campaign) affectedIDs() map[string]bool {
	all := map[string]bool{}
	for _, h := range c.Hosts {
		all[string(h)] = true
	}
	for _, s := range c.Steps {
		switch {
		case c.Kind == Restart:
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
