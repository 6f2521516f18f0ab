//go:build linux

package mariadb

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// The truncation of a crashed primary's binlog also removes acknowledged commits that InnoDB had not flushed yet. The
// new primary has them, but may be lost before it has sent them again. A copy therefore stays in the data directory
// until this host has caught up, is cloned or is promoted. What the primary then lacks is saved for the operator.

const (
	// truncatedFile is that copy, in the format of a binlog.
	truncatedFile = "witness-agent.truncated"
	// maxTruncated is how many transactions are copied. Each prepare flushes all earlier commits, so a truncation
	// removes only transactions that were committing at the same time.
	maxTruncated = 10_000
)

// copyBinlogEnd writes truncatedFile. A failure does not stop the rejoin, which is what restores the second copy.
func (f *rejoin) copyBinlogEnd(ctx context.Context) {
	name := f.inst.Path(truncatedFile)
	if fsutil.Exists(name) {
		return // An earlier attempt may have truncated the binlog already.
	}
	files, errList := binlog.Files(f.inst.ReadMeta().Binlog)
	last, err := binlog.FindLast(files, maxTruncated, f.up.tables())
	if errors.Is(err, binlog.ErrEncrypted) {
		return // permitTruncation has saved the whole files.
	}
	partial := name + ".partial"
	if err = errors.Join(errList, err, os.RemoveAll(partial)); err == nil {
		last.Transactions, err = fitOnDisk(f.cfg.DataDir, last.Transactions)
	}
	if err == nil && len(last.Transactions) == 0 {
		return
	}
	if err == nil {
		err = f.writeSaved(partial, func(out *os.File) error { return binlog.Extract(out, last) })
	}
	if err == nil {
		err = copies.Rename(partial, name)
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not copy the end of the binlog; until this host has caught up, only the primary "+
			"may have the last commits", slog.Any("error", errors.Join(err, os.RemoveAll(partial))))
	}
}

// fitOnDisk returns the newest transactions whose copy leaves the server room to start and to receive them again. It
// fails if there is no room for any.
func fitOnDisk(dir string, last []binlog.Transaction) (_ []binlog.Transaction, err error) {
	for ; len(last) > 0; last = last[(len(last)+1)/2:] {
		size := binlog.Missing{Transactions: last}.Measure(sqlconn.Schema).Bytes
		if err = owner.CheckFreeSpace(dir, resumeFreeSpace+3*size); err == nil { // The copy, the relay log and the binlog.
			break
		}
	}
	return last, err
}

// addTruncated extends the transactions of a relay log by those in dir's truncatedFile that known lacks.
func addTruncated(dir string, received binlog.Missing, known binlog.History) (binlog.Missing, error) {
	name := filepath.Join(dir, truncatedFile)
	if !fsutil.Exists(name) {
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
	if !fsutil.Exists(name) {
		return nil
	}
	var u unique
	u.received, u.incomplete = binlog.FindReceived([]string{name}, primary)
	if u.incomplete != nil || u.clients().Commits > 0 {
		f.reportDiverged() // What this rejoin has saved before is in another directory.
		f.saved = summary{}
		if _, err := f.saveUnique(ctx, u, discard.SaveAndWarn); err != nil {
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
	if !fsutil.Exists(name) {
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
