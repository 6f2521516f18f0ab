//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/warning"
)

// A server whose disk is full or failing hangs, exits or fails its commits, and cannot be asked why. So the agent
// checks the directories itself.

const (
	storageCheckInterval = 2 * time.Second
	storageCheckTimeout  = 10 * time.Second
)

// observeStorage reports a directory in which the server cannot write.
func (e *Engine) observeStorage(ctx context.Context, state *engine.State) {
	if state.Following || e.unpaired.Load() { // A promotion's dry run checks the same directories.
		e.storage.Amend(func(error) error { return nil })
		return
	}
	err, status := e.storage.Latest(ctx, background.Check[error]{
		Interval: storageCheckInterval, Timeout: storageCheckTimeout, StaleTimeout: storageCheckTimeout,
		Start: e.tasks.Until(nil), Run: func(context.Context) error { return e.checkStorage() },
	})
	if status == background.Stale {
		err = fmt.Errorf("its disk has not responded for %v", engine.ScaleTimeout(ctx, storageCheckTimeout))
	}
	if err != nil {
		// A switchover stays allowed: it is the way off this disk.
		warn(state, warning.StorageUnusable.With(
			"the server cannot write its files: "+err.Error(), "free some space, or repair the file system"))
	}
}

// checkStorage checks the data directory and that of the binary log.
func (e *Engine) checkStorage() error {
	// A failed file system may still serve directory metadata.
	if err := checkOpens(e.inst.Path(instance.MetaFile)); err != nil {
		return err
	}
	binlog := e.inst.ReadMeta().Binlog
	if binlog == "" {
		return nil // No server of a pair has run here yet.
	}
	if err := checkOpens(binlog + ".index"); err != nil {
		return err
	}
	return e.checkFreeSpace(minFreeSpace)
}

// checkFreeSpace fails unless the data and binlog directories have the given number of bytes free.
func (e *Engine) checkFreeSpace(bytes uint64) error {
	if err := dbuser.CheckFreeSpace(e.cfg.DataDir, bytes); err != nil {
		return err
	}
	return dbuser.CheckFreeSpace(filepath.Dir(e.inst.Resolve(e.inst.ReadMeta().Binlog+".index")), bytes)
}

// checkOpens fails if a file exists and cannot be opened for writing. It writes nothing.
func checkOpens(name string) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}
