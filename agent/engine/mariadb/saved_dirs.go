//go:build linux

package mariadb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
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
	// Verified means that the GTIDs were compared on a running server without a replication error. Releases up to 0.4.0
	// did not record it.
	Verified bool `json:"verified,omitempty"`
	// Replicated means that a replica has received the transactions, and was merely ahead of the mirror.
	Replicated bool `json:"replicated,omitempty"`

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

// contains reports whether a replaced data directory is proved to have the transactions that were saved in tail.
func (s summary) contains(tail summary) bool {
	return tail.Directory != "" && tail.Incomplete+s.Incomplete == "" && tail.From == s.From &&
		tail.clients.Commits == s.clients.Commits
}

// outweighs reports whether s matters more in the rejoin's one report than a directory that is replaced afterwards.
func (s summary) outweighs(later summary) bool {
	return s.onlyCopy() && (!later.onlyCopy() || (s.Acknowledged && s.clients.Commits > later.clients.Commits))
}

func (s summary) divergence() engine.Divergence {
	d := s.clients
	d.SavedIn, d.Unacknowledged, d.CanceledWaits = s.Directory, s.unacknowledged(), s.CanceledWaits
	d.Replicated = s.Replicated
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
	if s.Incomplete != "" {
		text += ", and possibly more that could not be listed"
	}
	if s.CanceledWaits > 0 {
		text += fmt.Sprintf(", after %d waits for the mirror were killed", s.CanceledWaits)
	}
	if s.unacknowledged() {
		text += ", none of them acknowledged"
	}
	return text
}

// forStore returns the summary in the form that package datadir writes. report is the summary to report with it.
func (s summary) forStore(report summary) datadir.SavedDescription {
	text, _ := json.Marshal(s) // Its fields can always be encoded.
	return datadir.SavedDescription{Summary: text, Report: report.divergence()}
}

// parseSummary interprets a summary of any release; see [datadir.SavedStore].
func parseSummary(text []byte) datadir.SavedSummary {
	var s summary
	if json.Unmarshal(text, &s) != nil || s.Time == "" {
		return datadir.SavedSummary{}
	}
	parsed := datadir.SavedSummary{Directory: s.Directory, Evidence: datadir.Evidence{
		NoUniqueCommits: s.Verified && !s.onlyCopy(),
		Unacknowledged:  s.onlyCopy() && s.unacknowledged(),
		NoSignOfLoss:    s.Replicated || !s.onlyCopy(),
	}}
	if !s.onlyCopy() {
		parsed.Text = "logged no client transaction that " + s.Primary + " lacks, but is not proved to have the same rows"
	} else if s.Transactions > 0 {
		parsed.Text = "holds " + s.describe()
	}
	return parsed
}

// savedStore returns the store of the directories that rejoins save.
func (e *Engine) savedStore() datadir.SavedStore {
	return datadir.SavedStore{
		Place: e.siblingDirs(), Keep: e.cfg.Rejoin.KeepDiverged, Log: e.log, Parse: parseSummary,
		Remove: instance.Layout{User: e.user}.Remove, Warning: warning.DivergedDataKept, ReviewFile: statementsFile,
	}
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
		!filesys.Exists(filepath.Join(k.path, "mysql"))
}

// listSavedDirs returns the full summaries, oldest first, with which a rejoin resumes an interrupted one.
func (e *Engine) listSavedDirs() ([]savedDir, error) {
	found, err := e.siblingDirs().Kept()
	all := make([]savedDir, len(found))
	for i, dir := range found {
		all[i] = readSavedDir(dir)
	}
	return all, err
}

func readSavedDir(dir string) savedDir {
	var s summary
	text, err := os.ReadFile(filepath.Join(dir, datadir.SummaryFile))
	if err != nil || json.Unmarshal(text, &s) != nil || !parseSummary(text).Describes(dir) {
		return savedDir{path: dir}
	}
	return savedDir{path: dir, summary: s, known: true}
}

// moveOutdatedExport prepares a saved directory that was put back into use for being saved again. Its old export would
// block the new one, but may be the only copy of transactions that were never applied. That moves to a directory
// without a summary, which is never pruned.
func (e *Engine) moveOutdatedExport() error {
	dir := e.siblingDirs().AsideName()
	for _, name := range []string{statementsFile, receivedFile} {
		if !filesys.Exists(e.inst.Path(name)) {
			continue
		}
		if err := errors.Join(filesys.MkdirAll(dir), os.Lchown(dir, e.user.UID, e.user.GID)); err != nil {
			return err
		}
		if err := datadir.Rename(e.inst.Path(name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// savedSizeLimit is the size, in bytes, above which unacknowledged transactions are worth a notice. One failover stays
// below it even with encrypt_binlog, which saves two whole files.
const savedSizeLimit = 3 << 30

// savedDirWarnings names the saved directories that need an operator's decision. sizeLimit is as savedSizeLimit.
func (e *Engine) savedDirWarnings(ctx context.Context, sizeLimit uint64) ([]engine.Warning, error) {
	store := e.savedStore()
	dirs, err := store.List()
	if base := e.inst.ReadMeta().Binlog; base != "" && base != e.cfg.DataDir { // See saveBinlog.
		binlogs, errList := datadir.Place{Dir: base}.Kept()
		for _, path := range binlogs {
			dirs = append(dirs, datadir.SavedDir{Path: path, Text: "holds a binlog that did not match the tables"})
		}
		err = errors.Join(err, errList)
	}
	list := store.Warnings(dirs)
	if large := datadir.DescribeUnacknowledged(ctx, dirs, sizeLimit); large != "" {
		list = append(list, warning.DivergedDataLarge.With(large, "move or delete the directories; the agent never does"))
	}
	return list, err
}
