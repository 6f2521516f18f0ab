//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

// summarize describes the transactions of a copy with the metadata was.
func (f *rejoin) summarize(u unique, was instance.Meta, verdict discard.Verdict) summary {
	clients := u.clients()
	s := summary{
		Time: clock.Now().UTC().Format(time.RFC3339), Primary: f.peer.Host, Acknowledged: verdict == discard.SaveAndWarn,
		ClientTransactions: &clients.Commits, CanceledWaits: cmp.Or(was.CanceledWaits, f.tail.CanceledWaits),
		ClientBytes: clients.Bytes, clients: clients,
	}
	if was.Stuck {
		s.CanceledWaits = cmp.Or(s.CanceledWaits, -1)
	}
	if found := u.transactions(); len(found) > 0 {
		s.Transactions, s.From, s.To = len(found), found[0].String(), found[len(found)-1].String()
	}
	if u.incomplete != nil {
		s.Incomplete = engine.OneLine(u.incomplete.Error())
	}
	return s
}

// saveUnique saves transactions in a directory of their own if the verdict requires it, and then returns its summary.
// After an error, the rejoin must not go on.
func (f *rejoin) saveUnique(ctx context.Context, u unique, verdict discard.Verdict) (summary, error) {
	defer f.draftReport()
	was := f.inst.ReadMeta()
	s := f.summarize(u, was, verdict)
	if verdict == discard.Delete {
		return summary{}, f.recordDiscarded(ctx, s)
	}
	// A server that fails to start must not fill the disk with one copy for each attempt.
	earlier, _ := f.listSavedDirs() // Without the list, the transactions are saved again.
	if n := len(earlier) - 1; was.Behind && n >= 0 && earlier[n].isTailOf(s) {
		s.Directory, s.Rows, s.Acknowledged = earlier[n].path, earlier[n].Rows, s.Acknowledged || earlier[n].Acknowledged
		return s, f.recordDiscarded(ctx, s)
	}
	if err := f.exportToNewDir(ctx, u, &s); err != nil {
		return summary{}, err
	}
	if err := f.recordDiscarded(ctx, s); err != nil {
		return summary{}, errors.Join(fmt.Errorf("record the saved transactions: %w", err), os.RemoveAll(s.Directory))
	}
	return s, nil
}

// exportToNewDir creates the summary's directory with the transactions in it. After an error, nothing is left.
func (f *rejoin) exportToNewDir(ctx context.Context, u unique, s *summary) error {
	s.Directory = f.siblingDirs().AsideName()
	err := errors.Join(os.Mkdir(s.Directory, 0o700), os.Lchown(s.Directory, f.user.UID, f.user.GID))
	if err == nil {
		err = errors.Join(f.exportUnique(ctx, u, s), safefile.SyncDir(s.Directory),
			safefile.SyncDir(filepath.Dir(s.Directory)))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("save %d transactions that only this host has: %w", s.Transactions, err),
			os.RemoveAll(s.Directory))
	}
	return nil
}

// reportDiverged passes the last saved transactions to the agent. A rejoin may save the same ones twice: before it
// truncates the binlog, and before it clones.
func (f *rejoin) reportDiverged() {
	s := f.saved
	if f.peer.OnDiverged == nil || s.Transactions == 0 && !s.onlyCopy() {
		return
	}
	if s.unacknowledged() && f.inst.ReadMeta().Tail != "" {
		return // That is not proved before checkTruncation, which a later rejoin runs.
	}
	f.peer.OnDiverged(s.divergence())
}

// draftReport keeps the report of the last saved transactions safe from a crash before reportDiverged.
func (f *rejoin) draftReport() { discard.DraftReport(f.peer, f.saved.divergence()) }

// summarizeReplaced writes the diverged transactions and their summary into a replaced data directory. What no
// truncation has removed was committed, so it may have been acknowledged.
func (f *rejoin) summarizeReplaced(ctx context.Context, dir string) (exported bool) {
	was := f.withLogPaths(dir)
	u := f.findUnique(was, f.replaced)
	s := f.summarize(u, was, discard.SaveAndWarn)
	s.Directory, s.Acknowledged = dir, s.onlyCopy()
	errExport := f.exportUnique(ctx, u, &s)
	if errExport != nil && s.onlyCopy() {
		s.Incomplete = errExport.Error()
	}
	earlier := f.saved
	f.saved = s // Report the directory even if recordDiscarded fails, as on a full disk.
	err := f.recordDiscarded(ctx, s)
	if err == nil && f.tail.Directory != "" && f.tail.Incomplete+s.Incomplete == "" &&
		f.tail.From == s.From && f.tail.clients.Commits == s.clients.Commits {
		err = os.RemoveAll(f.tail.Directory) // The replaced directory contains the same transactions.
	} else if earlier.outweighs(s) {
		f.saved = earlier
	}
	if err != nil {
		f.log.WarnContext(ctx, "failed to summarize the discarded transactions", slog.Any("error", err))
	}
	f.draftReport()
	return errExport == nil && err == nil
}

// exportUnique writes the transactions into the summary's directory as SQL. It copies logs that cannot be decoded.
func (f *rejoin) exportUnique(ctx context.Context, u unique, s *summary) (err error) {
	if s.Transactions > 0 {
		err = f.writeStatements(ctx, u, s)
	}
	if ctx.Err() != nil || err == nil && u.incomplete == nil {
		return context.Cause(ctx)
	}
	f.log.WarnContext(ctx, "saving whole log files", slog.Any("error", errors.Join(err, u.incomplete)))
	for _, name := range slices.Concat(u.logged.Files, u.received.Files) {
		if fsutil.IsWithin(s.Directory, name) {
			continue
		}
		if err := f.writeSaved(filepath.Join(s.Directory, filepath.Base(name)), func(out *os.File) error {
			in, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW, 0)
			if err != nil {
				return err
			}
			defer in.Close()
			_, err = io.Copy(out, in)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// writeStatements writes the transactions as SQL, and counts the rows that they change.
func (f *rejoin) writeStatements(ctx context.Context, u unique, s *summary) (err error) {
	if len(u.received.Transactions) > 0 {
		name := filepath.Join(s.Directory, receivedFile)
		if err := f.writeSaved(name, func(out *os.File) error { return binlog.Extract(out, u.received) }); err != nil {
			return err
		}
		u.received.Files = []string{name}
	}
	name := filepath.Join(s.Directory, statementsFile)
	err = f.writeSaved(name, func(out *os.File) error {
		return errors.Join(f.decodeBinlog(ctx, u.logged, out), f.decodeBinlog(ctx, u.received, out))
	})
	if err == nil {
		s.Rows, err = binlog.CountChangedRows(name)
	}
	return err
}

// writeSaved creates and syncs a file that belongs to the server's user.
func (f *rejoin) writeSaved(name string, write func(*os.File) error) error {
	out, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(write(out), out.Chown(f.user.UID, f.user.GID), out.Sync(), out.Close())
}

// recordDiscarded records discarded transactions in the agent's log, the progress report, the saved directory, and a
// file next to the data directory, which outlives the saved directory.
func (f *rejoin) recordDiscarded(ctx context.Context, s summary) error {
	switch {
	case s.Transactions != 0 || s.Incomplete != "":
		f.log.WarnContext(ctx, "discarding transactions that the primary does not have",
			slog.Int("transactions", s.Transactions), slog.String("from", s.From), slog.String("to", s.To),
			slog.Bool("may_be_acknowledged", s.Acknowledged), slog.String("directory", s.Directory),
			slog.String("incomplete", s.Incomplete))
	case s.Directory != "":
		f.log.InfoContext(ctx, "the saved data has no client transaction that the primary lacks",
			slog.String("directory", s.Directory))
	default:
		return nil
	}
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: s.describe()})
	line, err := json.Marshal(s)
	if err != nil {
		return err
	}
	err = f.siblingDirs().AppendBeside(".discarded", string(line))
	if s.Directory == "" {
		return err
	}
	files, open := owner.Open(s.Directory, f.user)
	if open != nil {
		return errors.Join(err, open)
	}
	defer files.Close()
	if err = errors.Join(err, files.Write(summaryFile, append(line, '\n'), 0o600, true)); err == nil {
		f.saved = s
		f.notices.Expire()
	}
	return err
}
