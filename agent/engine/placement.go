package engine

import "context"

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

// Dirs are the directories in which an instance stores its files.
type Dirs struct {
	Essential   []string // of the data, and of the WAL or binlog: no client can work without them
	Tablespaces []string // of some tables only
}

// DirLister is an engine whose disks the agent can watch.
type DirLister interface {
	// ListDirs works whether or not the instance runs. It is safe for concurrent use, and blocks if a disk hangs.
	ListDirs(ctx context.Context) Dirs
}
