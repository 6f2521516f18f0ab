//go:build linux

package mariadb

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Unless the server syncs each event, the kernel may keep received commits in its page cache for half a minute. The
// agent then syncs the relay log from outside the server, so that no commit waits for it. That shortens what a power
// loss can take, but guarantees nothing. The server itself syncs each file that it closes.

// relaySyncInterval is the time between two syncs of a growing relay log.
const relaySyncInterval = 100 * time.Millisecond

// startRelaySync starts syncRelayLog on a standby that needs it, unless it is running.
func (e *Engine) startRelaySync(ctx context.Context, r *process.Run, settings sqlconn.RelaySettings) {
	e.relay.syncsAll.Store(settings.SyncsAll)
	if settings.SyncsAll || e.relay.syncing.Swap(true) {
		return
	}
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		defer e.relay.syncing.Store(false)
		e.syncRelayLog(ctx, settings.Index)
	})
}

// syncRelayLog syncs the newest file whenever it has grown, until the server syncs it, is promoted or leaves its pair.
func (e *Engine) syncRelayLog(ctx context.Context, index string) {
	var synced binlog.RelayFile
	failing := false
	for clock.Sleep(ctx, relaySyncInterval) == nil {
		if e.relay.syncsAll.Load() || e.promoted.Load() != nil || e.unpaired.Load() {
			return
		}
		files, err := e.inst.RelayFiles(index)
		if len(files) > 0 {
			synced, err = syncIfChanged(files[len(files)-1], synced)
		}
		failed := err != nil && !errors.Is(err, fs.ErrNotExist) // A rejoin resets the relay log.
		if failed && !failing {
			e.log.WarnContext(ctx, "cannot sync the relay log; a power loss on both hosts may lose more commits",
				slog.Any("error", err))
		}
		failing = failed
	}
}

// syncIfChanged syncs a file's data unless it is as it was at the last sync, and returns the state that is synced.
func syncIfChanged(name string, synced binlog.RelayFile) (binlog.RelayFile, error) {
	now, err := statRelayFile(name)
	if err != nil || now == synced {
		return synced, err
	}
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return synced, err
	}
	defer f.Close()
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return synced, &fs.PathError{Op: "sync", Path: name, Err: err}
	}
	return now, nil
}
