package timing

import "time"

// A replica that is further behind than this would make commits wait while it catches up as the mirror. MaxSpareBehind
// is in the engine's units: for PostgreSQL it is one WAL segment, and in transactions it is too high to matter.
const (
	MaxSpareBehind = 16 << 20
	MaxSpareLag    = 30 * time.Second
)

// IsCaughtUp reports whether a replica is close enough to the primary's position to become the mirror. The witness
// decides by it, so an agent reports at once when the result changes.
func IsCaughtUp(position, primary uint64, lag time.Duration) bool {
	return primary <= position+MaxSpareBehind && lag <= MaxSpareLag
}
