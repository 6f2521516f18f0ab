package engine

// Placement is where an instance runs on its host. The agent must stop before the service manager stops that process or
// unmounts those directories, or a shutdown could not hand over first.
type Placement struct {
	PID  int      // of the main process
	Dirs []string // that hold its data
}

// Placer is an engine that knows its Placement.
type Placer interface {
	// Placement returns the placement of the last observed run; ok is false if there is none. It is safe for concurrent
	// use and does not wait for the instance.
	Placement() (p Placement, ok bool)
}
