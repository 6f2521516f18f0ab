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
)

// keptDir is a directory that an earlier rejoin has set aside, with what is known of what only it holds.
type keptDir struct {
	path string
	summary
	known bool // there is a summary
}

// onlyCopy says that the directory may be the only place where a committed transaction still is. Such a one is
// deleted by nobody but a person.
func (k keptDir) onlyCopy() bool {
	return !k.known || k.Committed > 0 || k.Incomplete != "" ||
		slices.ContainsFunc(k.Transactions, func(t transaction) bool { return t.Outcome == outcomePrepared })
}

// keptDirs are the directories that earlier rejoins have kept, oldest first: their names sort by age.
func (e *Engine) keptDirs() ([]keptDir, error) {
	found, err := e.beside().Kept()
	if err != nil {
		return nil, err
	}
	kept := make([]keptDir, len(found))
	for i, dir := range found {
		kept[i].path = dir
		text, err := os.ReadFile(filepath.Join(dir, summaryFile))
		kept[i].known = err == nil && json.Unmarshal(text, &kept[i].summary) == nil
	}
	return kept, nil
}

// spare are the directories that may go when so many shall stay: those that are proved to hold nothing of their own.
func spare(kept []keptDir, stay int) []keptDir {
	left := slices.DeleteFunc(slices.Clone(kept), keptDir.onlyCopy)
	return left[:max(0, len(left)-max(0, stay))]
}

func paths(kept []keptDir) []string {
	names := make([]string, len(kept))
	for i, k := range kept {
		names[i] = k.path
	}
	return names
}

// prune deletes kept directories beyond the number to be kept.
func (e *Engine) prune() error {
	kept, err := e.keptDirs()
	if err != nil {
		return err
	}
	for _, dir := range spare(kept, e.cfg.Rejoin.KeepDiverged) {
		e.log.Info("kept directory deleted: all that it holds is elsewhere, and rejoin.keep_diverged newer ones stay",
			slog.String("dir", dir.path))
		if err := e.removeKept(dir.path); err != nil {
			return fmt.Errorf("delete a kept directory: %w", err)
		}
	}
	return nil
}

// keptShown is how many kept directories a warning names.
const keptShown = 3

// discardedWarning names the kept directories that a person has to decide about, for as long as they are there.
// Commits that no client was told of are no loss. They are kept all the same, in case a session did not wait.
func (e *Engine) discardedWarning(context.Context, *run, asker) ([]engine.Warning, error) {
	kept, err := e.keptDirs()
	if err != nil {
		return nil, err
	}
	kept = slices.DeleteFunc(kept, func(k keptDir) bool { return !k.onlyCopy() || k.Unacknowledged })
	if len(kept) == 0 {
		return nil, nil
	}
	var told []string
	for _, k := range kept[max(0, len(kept)-keptShown):] {
		switch {
		case !k.known:
			told = append(told, k.path+" may hold committed transactions that are nowhere else (it has no "+summaryFile+")")
		case k.Committed == 0 && k.Incomplete != "":
			told = append(told, k.path+" may hold committed transactions that are nowhere else ("+k.Incomplete+")")
		default:
			told = append(told, fmt.Sprintf("at %s %s; see %s there", k.Time, k.sentence(), readmeFile))
		}
	}
	if more := len(kept) - len(told); more > 0 {
		told = append(told, fmt.Sprintf("so do %d older ones", more))
	}
	return []engine.Warning{{
		Code: "saved_data", Severity: engine.SeverityNotice, Text: strings.Join(told, "; "),
		Remedy: "move or delete what is not needed, the agent never does",
	}}, nil
}
