//go:build linux

package mariadb

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
)

// The truncation of a crashed primary's binlog also removes acknowledged commits that InnoDB had not flushed yet. The
// new primary has them, but may be lost before it has sent them again. A copy therefore stays in the data directory
// until this host has caught up. If it is promoted instead, what its tables lack is saved for the operator.

const (
	// truncatedFile is that copy, in the format of a binlog.
	truncatedFile = "witness-agent.truncated"
	// maxTruncated is how many transactions are copied. Each prepare flushes all earlier commits, so a truncation
	// removes only transactions that were committing at the same time.
	maxTruncated = 10_000
)

// copyBinlogEnd writes truncatedFile. A failure does not stop the rejoin, which is what restores the second copy.
func (f *rejoin) copyBinlogEnd(ctx context.Context) {
	was, name := f.inst.ReadMeta(), f.inst.Path(truncatedFile)
	if was.Behind && fsutil.Exists(name) {
		return // An earlier attempt may have truncated the binlog already.
	}
	files, errList := binlog.Files(was.Binlog)
	last, err := binlog.FindLast(files, maxTruncated, f.up.tables())
	if errors.Is(err, binlog.ErrEncrypted) {
		return // permitTruncation has saved the whole files.
	}
	partial := name + ".partial"
	if err = errors.Join(errList, err, os.RemoveAll(partial)); err == nil {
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

// removeTruncated deletes truncatedFile. If that fails, the next promotion finds nothing missing and tries again.
func (e *Engine) removeTruncated(ctx context.Context) {
	if err := os.Remove(e.inst.Path(truncatedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.WarnContext(ctx, "could not delete the copy of the binlog's end", slog.Any("error", err))
	}
}

// saveTruncated saves the transactions in truncatedFile that the tables lack. A failure does not stop the promotion.
func (e *Engine) saveTruncated(ctx context.Context) {
	name := e.inst.Path(truncatedFile)
	if !fsutil.Exists(name) {
		return
	}
	defer e.setStep("")
	f := &rejoin{Engine: e, peer: engine.Peer{Host: e.currentPeer().Host}}
	var u unique
	server, err := f.queryServerState(ctx)
	if err == nil {
		u.received, err = binlog.FindReceived([]string{name}, server.tables)
	}
	if err == nil && u.clients().Commits > 0 {
		_, err = f.saveUnique(ctx, u, discard.SaveAndWarn)
	}
	if err != nil {
		e.log.ErrorContext(ctx, "could not save the commits that a rejoin has rolled back; read them with mariadb-binlog",
			slog.String("file", name), slog.Any("error", err))
		return
	}
	e.notices.Expire()
	e.removeTruncated(ctx)
}
