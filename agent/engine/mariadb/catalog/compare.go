package catalog

import (
	"cmp"
	"maps"
	"slices"
)

// Neither server is stopped for a comparison, so two snapshots are never from the same position. The first round
// therefore only finds suspects, and later rounds read those again: first on the primary, and then on the standby once
// it has applied the primary's position. The standby's reading then lies between two of the primary's in the order of
// the binlog, and the other way round. If the stamps on both hosts stay the same, no DDL has touched the object in
// between, and the readings hold for the same position.

const (
	// confirmingRounds is how many such rounds in a row must agree. Two would do if every stamp were exact, but that of
	// a routine counts seconds.
	confirmingRounds = 3
	// maxUnsettledRounds is how many rounds in a row an object may be locked or changed before it is passed over.
	maxUnsettledRounds = 10
)

// Comparison compares a standby with its primary in rounds, which must be a second apart. It is pure.
type Comparison struct {
	// MayDiffer is true for a standby that is meant to differ. Only its tables must open.
	MayDiffer bool
	// PassedOver lists the objects that stayed locked or kept changing.
	PassedOver []Name

	suspects map[Name]*suspect // nil before the first round
}

type suspect struct {
	own, primary Object // the last readings that were not busy
	text         string // how they differ; "" if there were none
	undecrypted  bool   // it is encrypted, and the standby cannot read it
	agreeing     int
	unsettled    int
}

// Suspects returns the objects that the next round must read. Before the first round, none stands for all.
func (c *Comparison) Suspects() []Name { return slices.SortedFunc(maps.Keys(c.suspects), compareNames) }

// Suspect adds objects to the next round, which then reads only the suspects. It clears PassedOver.
func (c *Comparison) Suspect(names []Name) {
	if c.suspects == nil {
		c.suspects = map[Name]*suspect{}
	}
	for _, name := range names {
		c.suspects[name] = cmp.Or(c.suspects[name], &suspect{})
	}
	c.PassedOver = nil
}

// IsEqual reports whether the comparison has ended without a difference.
func (c *Comparison) IsEqual() bool { return c.suspects != nil && len(c.suspects) == 0 }

// NeedsPosition reports whether the standby must have applied the primary's position before it is read for the next
// round. Objects that were only locked are not worth that wait.
func (c *Comparison) NeedsPosition() bool {
	return !c.MayDiffer && slices.ContainsFunc(slices.Collect(maps.Values(c.suspects)),
		func(s *suspect) bool { return s.text != "" })
}

// Add records a round.
func (c *Comparison) Add(own, primary Snapshot) {
	aligned := c.MayDiffer || c.NeedsPosition()
	if c.suspects == nil {
		c.suspects = map[Name]*suspect{}
		for _, side := range []Snapshot{own, primary} {
			for name := range side.Objects {
				c.suspects[name] = &suspect{}
			}
		}
	}
	for name, s := range c.suspects {
		here := own.get(name)
		there := primary.get(name)
		busy := here.Busy || there.Busy
		text := c.describe(here, there, own.Version == primary.Version)
		switch {
		case busy && s.agreeing >= confirmingRounds: // A lock takes no proof back.
		case busy:
			s.agreeing = 0
			s.unsettled++
		case text == "":
			delete(c.suspects, name)
		case !aligned:
			s.text = text
		case here == s.own && there == s.primary:
			s.agreeing = s.agreeing + 1
			s.unsettled = 0
		default:
			*s = suspect{own: here, primary: there, text: text, agreeing: 1, unsettled: s.unsettled + 1}
		}
		if !busy {
			s.undecrypted = here.Error != "" && there.Encrypted
		}
		if s.unsettled > maxUnsettledRounds {
			c.PassedOver = append(c.PassedOver, name)
			delete(c.suspects, name)
		}
	}
}

// describe returns how a standby's object is worse than the primary's, or "".
func (c *Comparison) describe(own, primary Object, sameVersion bool) string {
	switch {
	case primary.Error != "":
	case own.Error != "" && primary.Definition != "":
		return "cannot be read: " + own.Error
	case c.MayDiffer, own.Database == "mysql": // An upgrade changes it on one host at a time.
	case own.Definition == "" && primary.Definition != "":
		return "is missing"
	case own.Database == "witness_agent": // A promotion restores the definitions, but not always a lost file.
	case primary.Definition == "" && own.Definition+own.Error != "":
		return "does not exist on the primary"
	case own.Columns != primary.Columns, sameVersion && own.Definition != primary.Definition:
		return "has another definition than on the primary"
	}
	return ""
}

// Differences describes the differences that are proved.
func (c *Comparison) Differences() (texts []string) {
	for _, name := range c.Suspects() {
		if s := c.suspects[name]; s.agreeing >= confirmingRounds {
			texts = append(texts, name.String()+" "+s.text)
		}
	}
	return texts
}

// LacksTable reports whether a proved difference is a table or view that only the primary can read.
func (c *Comparison) LacksTable() bool {
	return slices.ContainsFunc(c.Suspects(), func(name Name) bool {
		s := c.suspects[name]
		return name.Kind == kindTable && s.agreeing >= confirmingRounds && s.primary.isReadable() && !s.own.isReadable()
	})
}

// MayLackKey reports whether the standby could not read an encrypted table. It needs no proof of a difference, which an
// applier that fails on that table would prevent.
func (c *Comparison) MayLackKey() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.suspects)), func(s *suspect) bool { return s.undecrypted })
}

// Unreadable describes the objects that cannot be read.
func (s Snapshot) Unreadable() (texts []string) {
	for _, name := range slices.SortedFunc(maps.Keys(s.Objects), compareNames) {
		if o := s.Objects[name]; o.Error != "" {
			texts = append(texts, name.String()+" cannot be read: "+o.Error)
		}
	}
	return texts
}
