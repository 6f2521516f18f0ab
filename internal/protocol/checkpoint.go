package protocol

// TaskCheckpoint is the progress of the checkpoint that a primary writes before it hands over. It is zero at any other
// time, and for a checkpoint that takes only a moment.
type TaskCheckpoint struct {
	// Advances starts at 1, and changes whenever the checkpoint was seen to get work done. PostgreSQL does not tell how
	// much is left.
	Advances uint64
	Detail   string // for display, such as "1.2 GB written in 35s"
}

// IsRunning reports whether there is a checkpoint.
func (c TaskCheckpoint) IsRunning() bool { return c.Advances > 0 }
