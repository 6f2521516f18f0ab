package binlog

import (
	"os"
	"slices"
)

// EmptySize is the size, in bytes, of a log file without events.
const EmptySize = int64(len(magic))

// IsEmptied reports whether a relay log file has no events, like one that the agent has emptied.
func IsEmptied(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Size() == EmptySize
}

// RelayFile identifies a relay log file and its contents. The name is not enough, because a reset of the relay log
// starts the numbers over.
type RelayFile struct {
	Name           string
	Size, Modified int64 // in bytes, and Unix nanoseconds
}

// AppliedFiles proves that every transaction which begins in a relay log file is applied. It compares positions and
// reads no file, so the proof is cheap and holds for an encrypted log too. The zero value has proved nothing.
//
// The applier's own position in the files is no proof. It passes a transaction that another GTID domain overtakes, and
// DDL whose GTID event ends a file.
type AppliedFiles struct {
	proved    RelayFile // it and all earlier files are applied
	candidate RelayFile // the newest closed file when the present proof began
	received  Position
	// complete is true once received includes the transaction that was arriving when the candidate was closed.
	complete bool
}

// Update takes the closed files, oldest first, and the positions that were read after them. It returns how many of
// those files are applied.
func (a *AppliedFiles) Update(closed []RelayFile, received, applied Position) int {
	if len(closed) == 0 {
		return 0
	}
	// A serial applier may record the GTID of DDL before it runs the statement, so one more transaction must follow.
	if a.complete && applied.Covers(a.received) && applied.AheadOf(a.received) > 0 {
		a.proved = a.candidate
	}
	switch {
	case a.proved == a.candidate || !slices.Contains(closed, a.candidate):
		a.candidate = closed[len(closed)-1]
		a.received = received
		a.complete = false
	case !a.complete && received.AheadOf(a.received) > 0:
		a.received = received
		a.complete = true
	}
	return slices.Index(closed, a.proved) + 1
}
