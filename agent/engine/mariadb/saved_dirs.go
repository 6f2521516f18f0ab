//go:build linux

package mariadb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/textlist"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/layout"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/safefile"
)

const (
	summaryFile = "summary.json"
	// statementsFile contains the transactions as executable statements, with decoded rows in comments.
	statementsFile = "transactions.sql"
	// receivedFile is a binlog with the transactions that were only in the relay log.
	receivedFile = "received.binlog"
)

// summary describes discarded transactions.
type summary struct {
	Time    string `json:"time"`
	Primary string `json:"primary"` // the new primary
	From    string `json:"from,omitempty"`
	To      string `json:"to,omitempty"`
	// Transactions is the number of discarded transactions.
	Transactions int `json:"transactions"`
	// ClientTransactions is how many of them are not the agent's own. Earlier releases did not record it, and cleared
	// Acknowledged without proof.
	ClientTransactions *int64 `json:"client_transactions,omitempty"`
	// ClientBytes is their size.
	ClientBytes uint64 `json:"client_bytes,omitempty"`
	// Acknowledged is true if clients may have seen these commits succeed.
	Acknowledged bool `json:"acknowledged"`
	// CanceledWaits counts the commits whose wait for the mirror was killed; -1: unknown.
	CanceledWaits int64 `json:"canceled_waits,omitempty"`
	// Rows counts the changed rows by table.
	Rows       map[string]int `json:"rows,omitempty"`
	Directory  string         `json:"directory,omitempty"`
	Incomplete string         `json:"incomplete,omitempty"` // why not all of it was read

	clients engine.Divergence // the transactions that are not the agent's own
}

// onlyCopy reports whether the saved data may be the only copy of a client's transaction.
func (s summary) onlyCopy() bool {
	switch {
	case s.Incomplete != "":
		return true
	case s.ClientTransactions != nil:
		return *s.ClientTransactions > 0
	}
	return s.Transactions != s.Rows[sqlconn.Schema+".proof"] // Each test commit of the agent changes one row.
}

// unacknowledged reports whether it was proved that no client saw one of the transactions succeed.
func (s summary) unacknowledged() bool { return !s.Acknowledged && s.ClientTransactions != nil }

// outweighs reports whether s matters more in the rejoin's one report than a directory that is replaced afterwards.
func (s summary) outweighs(later summary) bool {
	return s.onlyCopy() && (!later.onlyCopy() || s.Acknowledged && s.clients.Commits > later.clients.Commits)
}

func (s summary) divergence() engine.Divergence {
	d := s.clients
	d.SavedIn, d.Unacknowledged, d.CanceledWaits = s.Directory, s.unacknowledged(), s.CanceledWaits
	if d.Commits == 0 && s.Incomplete != "" {
		d.Commits = -1
	}
	return d
}

func (s summary) describe() string {
	text := fmt.Sprintf("%d transactions that %s does not have", s.Transactions, s.Primary)
	var tables []string
	for table, rows := range s.Rows {
		tables = append(tables, fmt.Sprintf("%d in %s", rows, table))
	}
	slices.Sort(tables)
	if len(tables) > 0 {
		text += " (rows: " + strings.Join(tables[:min(len(tables), 5)], ", ") + ")"
	}
	if s.CanceledWaits > 0 {
		text += fmt.Sprintf(", after %d waits for the mirror were killed", s.CanceledWaits)
	}
	if s.unacknowledged() {
		text += ", none of them acknowledged"
	}
	return text
}

// savedDir is a directory that an earlier rejoin saved, with its summary.
type savedDir struct {
	path string
	summary
	known bool
}

// isTailOf reports whether the directory holds just the transactions that s describes, and no tables.
func (k savedDir) isTailOf(s summary) bool {
	return k.known && k.From == s.From && k.To == s.To && k.Incomplete == s.Incomplete &&
		!fsutil.Exists(filepath.Join(k.path, "mysql"))
}

// verdict returns what may happen to the directory (rule R28). A missing or torn summary proves nothing.
func (k savedDir) verdict() discard.Verdict {
	return discard.Evidence{
		NoUniqueCommits: k.known && !k.onlyCopy(), Unacknowledged: k.known && k.unacknowledged(),
	}.Verdict()
}

func (e *Engine) listSavedDirs() ([]savedDir, error) {
	found, err := e.siblingDirs().Kept()
	all := make([]savedDir, len(found))
	for i, dir := range found {
		all[i] = readSavedDir(dir)
	}
	return all, err
}

func readSavedDir(dir string) savedDir {
	k := savedDir{path: dir}
	text, err := os.ReadFile(filepath.Join(dir, summaryFile))
	k.known = err == nil && json.Unmarshal(text, &k.summary) == nil && k.Time != ""
	return k
}

// moveOutdatedReport prepares a saved directory that was put back into use for being saved again. Its old summary could
// get it pruned. Its old export would block the new one, but may be the only copy of transactions that were never
// applied. That moves to a directory without a summary, which is never pruned.
func (e *Engine) moveOutdatedReport() error {
	dir := e.siblingDirs().AsideName()
	for _, name := range []string{statementsFile, receivedFile} {
		if !fsutil.Exists(e.inst.Path(name)) {
			continue
		}
		if err := errors.Join(safefile.MkdirAll(dir), os.Lchown(dir, e.user.UID, e.user.GID)); err != nil {
			return err
		}
		if err := copies.Rename(e.inst.Path(name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return copies.RemoveFiles(e.cfg.DataDir, summaryFile)
}

// pruneSavedDirs deletes saved directories beyond rejoin.keep_diverged, except those that may hold the only copy of a
// commit, or a mounted disk.
func (e *Engine) pruneSavedDirs() error {
	all, err := e.listSavedDirs()
	if err != nil {
		return err
	}
	spare := slices.DeleteFunc(all, func(k savedDir) bool {
		return k.verdict() != discard.Delete || layout.MayHoldMount(k.path)
	})
	for _, dir := range spare[:max(0, len(spare)-e.cfg.Rejoin.KeepDiverged)] {
		e.log.Info("deleting a saved directory beyond rejoin.keep_diverged; it holds no unique commits",
			slog.String("dir", dir.path))
		if err := (layout.Layout{User: e.user}).Remove(dir.path); err != nil {
			return fmt.Errorf("delete a saved directory: %w", err)
		}
	}
	return nil
}

// maxListedDirs limits the saved directories that a notice lists.
const maxListedDirs = 3

// savedDirsNotice lists the saved directories that an administrator must review and delete.
func (e *Engine) savedDirsNotice() (string, error) {
	all, err := e.listSavedDirs()
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(k savedDir) bool { return k.verdict() != discard.SaveAndWarn })
	var reported []string
	for _, k := range all[max(0, len(all)-maxListedDirs):] {
		if !k.known || k.Transactions == 0 {
			reported = append(reported, k.path+" may hold transactions that are nowhere else")
		} else {
			reported = append(reported, fmt.Sprintf("%s holds %s", k.path, k.describe()))
		}
	}
	if more := len(all) - len(reported); more > 0 {
		reported = append(reported, fmt.Sprintf("so do %d older ones", more))
	}
	return strings.Join(reported, "; "), nil
}

// savedSizeLimit is the size, in bytes, above which unacknowledged transactions are worth a notice. One failover stays
// below it even with encrypt_binlog, which saves two whole files.
const savedSizeLimit = 3 << 30

// savedSizeNotice describes the directories that are kept without a warning, if together they exceed limit bytes.
func (e *Engine) savedSizeNotice(ctx context.Context, limit uint64) string {
	all, _ := e.listSavedDirs() // savedDirsNotice reports the error.
	var paths []string
	var total uint64
	for _, k := range all {
		if k.verdict() == discard.Save {
			size, _ := fsutil.DirSize(ctx, k.path) // An administrator may be deleting it.
			paths, total = append(paths, k.path), total+size
		}
	}
	if total <= limit {
		return ""
	}
	return fmt.Sprintf("unacknowledged transactions from earlier failovers take %d MiB in %s", total>>20,
		textlist.JoinFew(paths))
}
