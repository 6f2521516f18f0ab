//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// savedStore returns the store of the directories that rejoins save.
func (e *Engine) savedStore() datadir.SavedStore {
	return datadir.SavedStore{
		Place: e.inst.Beside(), Keep: e.cfg.Rejoin.KeepDiverged, Log: e.log,
		Parse: walreport.Parse, Remove: e.removeSavedDir, Warning: warning.SavedData, ReviewFile: datadir.ReadmeFile,
	}
}

// discardedWarning names the saved directories that need an operator's decision.
func (e *Engine) discardedWarning(context.Context, *postmaster.Run, sqlconn.QueryFunc) ([]engine.Warning, error) {
	store := e.savedStore()
	dirs, err := store.List()
	return store.Warnings(dirs), err
}

// prunableDirs returns the saved directories that a clone would prune, allowing for the one it may add, and all saved
// directories.
func (e *Engine) prunableDirs() (doomed, all []string, err error) {
	store := e.savedStore()
	if all, err = store.Kept(); err != nil {
		return nil, nil, err
	}
	keep := store.Keep
	if empty, err := filesys.EmptyDir(e.cfg.DataDir); err == nil && !empty {
		keep--
	}
	doomed, err = store.Prunable(keep)
	return doomed, all, err
}
