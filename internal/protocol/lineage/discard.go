package lineage

import "math"

// WholeBranch returns the point that stands for everything that a copy holds of p's branch, in [WouldDiscard].
func (p Point) WholeBranch() Point {
	if !p.IsZero() {
		p.Offset = math.MaxUint64
	}
	return p
}

// WouldDiscard reports whether a copy that is made equal to the primary would give up something that it holds up to
// one of the points to keep. The copy's history must have been read before the primary's.
func WouldDiscard(own, primary *History, keep ...Point) bool {
	for _, p := range keep {
		p.Offset = min(p.Offset, own.EndOf(p).Offset)
		if primary.Lacks(p) {
			return true
		}
	}
	return false
}
