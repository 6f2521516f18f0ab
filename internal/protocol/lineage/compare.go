package lineage

// Holding is what a host reports of its copy. The zero value holds nothing that is known.
type Holding struct {
	History *History
	// Timeline and Position stand in if an engine or an older agent reports no history. Position is 0 if unknown.
	Timeline, Position uint64
	// Epoch is the latest in which the copy was the primary, or was compared with it and replicated; 0: unknown.
	Epoch uint64
	// Stopped is set if the server is not running. Position is then only that of its last checkpoint.
	Stopped bool
	// Growing is set if the copy may have grown since the report, so that even an exact end is a lower bound.
	Growing bool
}

// End returns how far the data is known to reach, in the units of Position; 0: unknown.
func (h Holding) End() uint64 {
	if end := h.History.End(); !end.IsZero() {
		return end.Offset + h.History.Extra
	}
	return h.Position
}

// Branch returns the branch on which the data ends; 0: unknown.
func (h Holding) Branch() uint64 {
	if end := h.History.End(); !end.IsZero() {
		return end.Branch
	}
	return h.Timeline
}

// HasExactEnd reports whether the data ended at End when it was reported.
func (h Holding) HasExactEnd() bool {
	if !h.History.End().IsZero() {
		return h.History.Exact
	}
	return h.Position > 0 && !h.Stopped
}

// Shows reports whether the history includes p or, without a history, the position reaches p. A position is no proof:
// MariaDB's also counts other GTID domains.
func (h Holding) Shows(p Point) bool {
	if p.IsZero() || !h.History.End().IsZero() {
		return h.History.Contains(p)
	}
	return h.Timeline == p.Branch && h.Position >= p.Offset
}

// Relation tells whether one copy has what another is known to hold. Two copies have diverged if each lacks something.
type Relation int

// The relations. A lower bound proves what a copy has, and never what it lacks.
const (
	Unknown Relation = iota
	HasAll
	LacksSome
)

// Gap is the result of [Compare].
type Gap struct {
	Relation Relation
	Size     uint64 // with LacksSome, the least that is missing, in the units of Position; 0: unknown
}

// Compare returns what own lacks of other. Both must be copies of one database.
func Compare(own, other Holding) Gap {
	end := own.History.End()
	otherEnd := other.History.End()
	switch {
	case !own.History.IsComparable(other.History):
		return compareByPosition(own, other)
	case end == otherEnd && own.History.Extra < other.History.Extra:
		if !own.History.Exact || own.Growing {
			return Gap{}
		}
		return Gap{LacksSome, other.History.Extra - own.History.Extra}
	case own.History.Contains(otherEnd):
		return Gap{Relation: HasAll}
	case !own.History.Lacks(otherEnd), own.Growing:
		return Gap{}
	}
	if common := findCommonEnd(own.History, other.History); common > 0 && common < otherEnd.Offset {
		return Gap{LacksSome, otherEnd.Offset - common}
	}
	return Gap{Relation: LacksSome}
}

// compareByPosition is Compare without histories. Positions compare only within one epoch, or else one timeline.
func compareByPosition(own, other Holding) Gap {
	switch {
	case other.End() == 0, own.Epoch == 0 && own.Timeline != other.Timeline:
		return Gap{}
	case own.Epoch > other.Epoch, own.Epoch == other.Epoch && own.End() >= other.End():
		return Gap{Relation: HasAll}
	case own.Growing:
		return Gap{}
	case own.Epoch < other.Epoch:
		return Gap{Relation: LacksSome}
	case !own.HasExactEnd():
		return Gap{}
	}
	return Gap{LacksSome, other.End() - own.End()}
}

// Shortfall returns the least that own lacked of other when it was reported, in the units of Position; 0: nothing, or
// unknown. Offsets keep growing from one branch to the next, so unlike [Compare] it needs no common epoch.
func Shortfall(own, other Holding) uint64 {
	otherEnd := other.History.End()
	common := uint64(0)
	if own.History.Lacks(otherEnd) {
		common = findCommonEnd(own.History, other.History)
	}
	switch diverged := common > 0 && common < own.History.End().Offset; {
	case diverged:
		return otherEnd.Offset - min(otherEnd.Offset, common)
	case own.HasExactEnd():
		return other.End() - min(other.End(), own.End())
	}
	return 0
}

// IsComparable reports whether both histories are known, and of one series.
func (h *History) IsComparable(other *History) bool {
	end := h.End()
	otherEnd := other.End()
	return !end.IsZero() && !otherEnd.IsZero() && end.Series == otherEnd.Series
}

// findCommonEnd returns the offset up to which two copies hold the same data; 0: unknown.
func findCommonEnd(a, b *History) (offset uint64) {
	for _, end := range a.Ends {
		offset = max(offset, min(end.Offset, b.EndOf(end).Offset))
	}
	return offset
}

// Examination is the result of a rejoin that has compared a host's own data with the new primary's, and has found no
// commit that may have been acknowledged and is missing there. The zero value means that there was no such rejoin.
type Examination struct {
	Epoch uint64 // in which the host rejoined
	// Followed is [Holding.Epoch] before the rejoin. It shows whether an earlier rejoin has replaced the data.
	Followed uint64
	// Waiting counts the commits that the new primary lacks because they were still waiting for the mirror.
	Waiting uint64
}
