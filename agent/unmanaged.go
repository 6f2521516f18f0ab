package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

// unmanagedRecord keeps an instance's [state.UnmanagedFile] up to date.
type unmanagedRecord struct {
	file           state.UnmanagedFile
	wanted, exists bool
	failing        bool // the last attempt to change the file failed, which was logged
}

func loadUnmanagedRecord(file state.UnmanagedFile) unmanagedRecord {
	exists := file.Exists()
	return unmanagedRecord{file: file, wanted: exists, exists: exists}
}

// recordUnmanaged runs after each step. The file is written before the witness learns that the database was handed
// back, so it exists when "pair remove" returns. It is removed when a pair claims the database again. A change that
// has failed is retried, also after the pair is gone.
func (i *instance) recordUnmanaged(ctx context.Context, ev lease.Event, now lease.Instant) {
	r := &i.unmanaged
	switch ev := ev.(type) {
	case lease.EngineDone, lease.WitnessResponse:
		if i.state.File.Epoch > 0 { // A pair that is still forming has not touched the database.
			r.wanted = i.state.Report(now).Unmanaged
		}
	case lease.Forget:
		r.wanted = r.wanted && !ev.Superseded
	}
	if r.wanted == r.exists {
		return
	}
	update := r.file.Remove
	if r.wanted {
		update = r.file.Write
	}
	err := update()
	if err == nil {
		r.exists = r.wanted
	} else if !r.failing {
		i.log.WarnContext(ctx, "could not record whether the database has left its pair; retrying", "error", err)
	}
	r.failing = err != nil
}
