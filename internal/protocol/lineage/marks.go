package lineage

import "cmp"

// Mark is a point up to which commits may have been acknowledged. It lies on the branch that the primary of Epoch was
// writing.
type Mark struct {
	// Epoch and Revision order marks. Offsets alone could not: if a primary has opened on older data before any mark
	// reached it, its marks must replace those of the abandoned branch, or they would refuse its next failover.
	Epoch, Revision uint64
	Point
}

// IsFromPrimary is false for the mark that a restored witness makes from a host's data. That one may lie on an
// earlier branch, of which a standby can hold more than the pair has kept.
func (m Mark) IsFromPrimary() bool { return m.Revision > 0 }

func (m Mark) compare(o Mark) int {
	return cmp.Or(cmp.Compare(m.Epoch, o.Epoch), cmp.Compare(m.Revision, o.Revision), cmp.Compare(m.Series, o.Series),
		cmp.Compare(m.Offset, o.Offset), cmp.Compare(m.Branch, o.Branch))
}

// Timeline is a PostgreSQL timeline ID, within a [Point.Series].
type Timeline struct {
	Series, Number uint64
	// Claim identifies the boot that has announced the ID; 0: it is in use, or several have. Without it, a reverted host
	// would take its announcement from before the revert for the echo of its new one.
	Claim uint64
}

// Compare orders timelines by their IDs.
func (t Timeline) Compare(o Timeline) int {
	return cmp.Or(cmp.Compare(t.Series, o.Series), cmp.Compare(t.Number, o.Number))
}

// Marks is what the machines of a pair remember for each other of how far it got (rule R27).
type Marks struct {
	// Since is the first epoch whose marks count: 1, or the last epoch that began with an accepted loss. It is 0 while
	// the witness keeps no marks. No mark is made then, because a forced failover could not void it.
	Since uint64
	// Acknowledged is the latest mark.
	Acknowledged Mark
	// Timeline is the highest timeline that a host has used, or has announced that it will use.
	Timeline Timeline
}

// Merge returns the later of each part. Messages may therefore arrive late, twice or in any order.
func (m Marks) Merge(o Marks) Marks {
	m.Since = max(m.Since, o.Since)
	if o.Acknowledged.compare(m.Acknowledged) > 0 {
		m.Acknowledged = o.Acknowledged
	}
	if m.Acknowledged.Epoch < m.Since {
		m.Acknowledged = Mark{}
	}
	switch order := o.Timeline.Compare(m.Timeline); {
	case order > 0:
		m.Timeline = o.Timeline
	case order == 0 && o.Timeline.Claim != m.Timeline.Claim:
		m.Timeline.Claim = 0
	}
	return m
}
