//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/walreport"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

// listSavedDirs returns the directories that earlier rejoins saved, oldest first. Their names sort by age.
func (e *Engine) listSavedDirs() ([]walreport.KeptDir, error) {
	found, err := e.inst.Beside().Kept()
	if err != nil {
		return nil, err
	}
	kept := make([]walreport.KeptDir, len(found))
	for i, dir := range found {
		kept[i].Path = dir
		text, err := os.ReadFile(filepath.Join(dir, walreport.SummaryFile))
		kept[i].Known = err == nil && json.Unmarshal(text, &kept[i].Summary) == nil
	}
	return kept, nil
}

// pruneSavedDirs deletes saved directories beyond rejoin.keep_diverged.
func (e *Engine) pruneSavedDirs() error {
	kept, err := e.listSavedDirs()
	if err != nil {
		return err
	}
	for _, dir := range walreport.Prunable(kept, e.cfg.Rejoin.KeepDiverged) {
		e.log.Info("deleting a saved directory beyond rejoin.keep_diverged; it holds no unique commits",
			slog.String("dir", dir.Path))
		if err := e.removeSavedDir(dir.Path); err != nil {
			return fmt.Errorf("delete a saved directory: %w", err)
		}
	}
	return nil
}

// maxListedDirs limits the saved directories that a warning lists.
const maxListedDirs = 3

// discardedWarning names the saved directories that need an operator's decision. Unacknowledged commits are not a loss
// and raise no warning, but are kept in case a session did not wait.
func (e *Engine) discardedWarning(context.Context, *postmaster.Run, sqlconn.QueryFunc) ([]engine.Warning, error) {
	kept, err := e.listSavedDirs()
	if err != nil {
		return nil, err
	}
	kept = slices.DeleteFunc(kept, func(k walreport.KeptDir) bool { return k.Verdict() != discard.SaveAndWarn })
	if len(kept) == 0 {
		return nil, nil
	}
	var texts []string
	for _, k := range kept[max(0, len(kept)-maxListedDirs):] {
		switch {
		case !k.Known:
			texts = append(texts, k.Path+" may hold committed transactions that are nowhere else (it could not be "+
				"compared with the primary, as when its server was stopped or damaged)")
		case k.Incomplete != "" && (k.Committed == 0 || k.Unacknowledged):
			texts = append(texts, k.Path+" may hold committed transactions that are nowhere else ("+k.Incomplete+
				"); see "+walreport.ReadmeFile+" there")
		default:
			texts = append(texts, fmt.Sprintf("at %s %s; see %s there", k.Time, k.Sentence(), walreport.ReadmeFile))
		}
	}
	if more := len(kept) - len(texts); more > 0 {
		texts = append(texts, fmt.Sprintf("so do %d older ones", more))
	}
	return []engine.Warning{warning.SavedData.With(
		strings.Join(texts, "; "), "move or delete what is not needed, the agent never does")}, nil
}

// prunableDirs returns the saved directories that a clone would prune, allowing for the one it may add, and all saved
// directories.
func (e *Engine) prunableDirs() (doomed, all []string, err error) {
	kept, err := e.listSavedDirs()
	if err != nil {
		return nil, nil, err
	}
	stay := e.cfg.Rejoin.KeepDiverged
	if empty, err := fsutil.EmptyDir(e.cfg.DataDir); err == nil && !empty {
		stay--
	}
	return walreport.Paths(walreport.Prunable(kept, stay)), walreport.Paths(kept), nil
}
