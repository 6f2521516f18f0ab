package ledger

import "time"

// NextGeneration returns the generation for a witness that is restored now from a backup of the given generation
// (rule R15). It counts minutes since the start of 2025, which fit into a revision until 2056. backup+1 would not
// be enough: the same backup may have been restored before, and agents still know the revisions of that witness.
func NextGeneration(backup uint64, now time.Time) uint64 {
	minutes := now.Sub(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)) / time.Minute
	return max(backup+1, uint64(max(0, minutes)))
}
