//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The truncation of a crashed primary's binlog also removes acknowledged commits that InnoDB had not flushed yet. The
// new primary has them, but may be lost before it has sent them again. A copy therefore stays in the data directory
// until this host has caught up, is cloned or is promoted. What the primary then lacks is saved for the operator.

const (
	// truncatedFile is that copy, in the format of a binlog.
	truncatedFile = agentfile.Truncated
	// maxTruncated is how many transactions are copied. Each prepare flushes all earlier commits, so a truncation
	// removes only transactions that were committing at the same time.
	maxTruncated = 10_000
)

// copyBinlogEnd writes truncatedFile. The binlog must not be truncated if it fails.
func (f *rejoin) copyBinlogEnd() error {
	name := f.inst.Path(truncatedFile)
	if filesys.Exists(name) {
		return nil // An earlier attempt may have truncated the binlog already.
	}
	files, errList := binlog.Files(f.inst.ReadMeta().Binlog)
	last, err := binlog.FindLast(files, maxTruncated, f.up.tables())
	switch err = errors.Join(errList, err); {
	case err != nil && f.tail.Incomplete != "":
		return nil // permitTruncation could not read the files either, and has saved them whole.
	case err != nil:
		return &copyFault{error: err} // A clone keeps the binlog.
	case len(last.Transactions) == 0:
		return nil
	}
	partial := name + ".partial"
	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	if err := dbuser.CheckFreeSpace(f.cfg.DataDir, resumeFreeSpace+last.Measure(sqlconn.Schema).Bytes); err != nil {
		return fmt.Errorf("%w; free some space", err)
	}
	if err := f.writeSaved(partial, func(out *os.File) error { return binlog.Extract(out, last) }); err != nil {
		return errors.Join(err, os.RemoveAll(partial))
	}
	return datadir.Rename(partial, name)
}

// addTruncated extends the transactions of a relay log by those in dir's truncatedFile that known lacks.
func addTruncated(dir string, received binlog.Missing, known binlog.History) (binlog.Missing, error) {
	name := filepath.Join(dir, truncatedFile)
	if !filesys.Exists(name) {
		return received, nil
	}
	m, err := binlog.FindReceived([]string{name}, known)
	copied := map[binlog.GTID]bool{}
	for _, t := range m.Transactions {
		copied[t.GTID] = true
	}
	for _, t := range received.Transactions {
		if !copied[t.GTID] { // An earlier primary may have sent it again.
			t.Start.File++
			t.End.File++
			m.Transactions = append(m.Transactions, t)
		}
	}
	m.Files = append(m.Files, received.Files...)
	return m, err
}

// releaseTruncated deletes truncatedFile, after it has saved and reported the transactions that the primary lacks.
func (f *rejoin) releaseTruncated(ctx context.Context, primary binlog.History) error {
	name := f.inst.Path(truncatedFile)
	if !filesys.Exists(name) {
		return nil
	}
	var u unique
	u.received, u.incomplete = binlog.FindReceived([]string{name}, primary)
	if u.incomplete != nil || u.clients().Commits > 0 {
		f.reportDiverged() // What this rejoin has saved before is in another directory.
		f.saved = summary{}
		if _, err := f.saveUnique(ctx, u, datadir.SaveAndWarn); err != nil {
			return err
		}
		f.reportDiverged()
		f.saved = summary{}
	}
	return os.Remove(name)
}

// saveTruncated is releaseTruncated for a new primary. A failure does not stop the promotion; the next rejoin retries.
func (e *Engine) saveTruncated(ctx context.Context) {
	name := e.inst.Path(truncatedFile)
	if !filesys.Exists(name) {
		return
	}
	defer e.setStep("")
	f := &rejoin{Engine: e, peer: engine.Peer{Host: e.currentPeer().Host}}
	server, err := f.queryServerState(ctx)
	if err == nil {
		err = f.releaseTruncated(ctx, server.tables)
	}
	if err != nil {
		e.log.ErrorContext(ctx, "could not save the commits that a rejoin has rolled back; read them with mariadb-binlog",
			slog.String("file", name), slog.Any("error", err))
	}
}
