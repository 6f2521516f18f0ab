//go:build linux

package postmaster

import (
	"errors"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// Checkpointer is a sample of the checkpointer process, taken from /proc. The server's own statistics do not change
// during an immediate checkpoint. Agents send it to each other as JSON.
type Checkpointer struct {
	PID     int    `json:"pid"`
	Written int64  `json:"written"` // bytes since the process started; 0 if this user may not read that
	Waits   uint64 `json:"waits"`   // how often the process has gone to sleep
	InIO    bool   `json:"in_io"`   // it is waiting for a disk
}

// MovedSince reports whether a checkpoint has progressed since an earlier sample. A long fsync writes nothing more, but
// is woken as its pages reach the disk. Other wake-ups do not count, because a blocked checkpointer may poll.
func (c Checkpointer) MovedSince(before Checkpointer) bool {
	return c.PID == before.PID && (c.Written > before.Written || (c.InIO && c.Waits > before.Waits))
}

// SampleCheckpointer needs no connection.
func SampleCheckpointer(dataDir string) (Checkpointer, error) {
	found, err := ServerProcesses(dataDir)
	if err != nil {
		return Checkpointer{}, err
	}
	for _, p := range found.Children {
		if strings.HasPrefix(strings.TrimSpace(ProcessTitle(p.PID)), "checkpointer") {
			used, _ := process.ReadUsage(p.PID) // Without it, the waits still show progress.
			_, waits := process.ReadMainThread(p.PID)
			return Checkpointer{PID: p.PID, Written: used.Written, Waits: waits, InIO: p.Uninterruptible()}, nil
		}
	}
	return Checkpointer{}, errors.New("the server has no checkpointer")
}
