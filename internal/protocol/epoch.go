package protocol

import "fmt"

// Epoch numbers the primaries' terms of office. It increases whenever the right to serve moves or is granted
// again.
type Epoch uint64

// Revision counts the accepted commands of a pair. Its high part is the witness's generation (rule R15), so
// that every revision after a restore is higher than every revision before it.
type Revision uint64

// generationShift leaves room for 2^40 accepted commands of one pair between two restores.
const generationShift = 40

// MaximumGeneration is the highest generation that fits into a Revision.
const MaximumGeneration = 1<<(64-generationShift) - 1

// NewRevision returns the first revision of a generation.
func NewRevision(generation uint64) Revision { return Revision(generation << generationShift) }

// Generation returns the revision's generation, which is 0 before the first restore and increases with each
// restore.
func (r Revision) Generation() uint64 { return uint64(r) >> generationShift }

// String prints generation.counter after a restore, and the counter alone before the first.
func (r Revision) String() string {
	counter := uint64(r) & (1<<generationShift - 1)
	if g := r.Generation(); g > 0 {
		return fmt.Sprintf("%d.%d", g, counter)
	}
	return fmt.Sprintf("%d", counter)
}
