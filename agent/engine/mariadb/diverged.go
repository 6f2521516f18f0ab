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
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// summarize describes the transactions of a copy with the metadata was.
func (f *rejoin) summarize(u unique, was instance.Meta, verdict datadir.Verdict) summary {
	clients := u.clients()
	s := summary{
		Time: clock.Now().UTC().Format(time.RFC3339), Primary: f.peer.Host,
		Acknowledged: verdict != datadir.Save && verdict != datadir.Delete, Replicated: verdict == datadir.SaveAndNotify,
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
func (f *rejoin) saveUnique(ctx context.Context, u unique, verdict datadir.Verdict) (summary, error) {
	was := f.inst.ReadMeta()
	s := f.summarize(u, was, verdict)
	if verdict == datadir.Delete {
		return summary{}, f.recordDiscarded(ctx, s)
	}
	// A server that fails to start must not fill the disk with one copy for each attempt.
	earlier, _ := f.listSavedDirs() // Without the list, the transactions are saved again.
	if n := len(earlier) - 1; was.Behind && n >= 0 && earlier[n].isTailOf(s) {
		k := earlier[n]
		s.Directory = k.path
		s.Rows = k.Rows
		s.Acknowledged = s.Acknowledged || k.Acknowledged
		s.Replicated = s.Replicated && k.Replicated
		return s, f.replaceSummary(ctx, s)
	}
	s, err := f.extract(ctx, u, s, func(s summary) datadir.SavedDescription { return s.forStore(s) })
	if err != nil {
		return summary{}, err
	}
	if err := f.recordDiscarded(ctx, s); err != nil {
		f.draftReport()
		return summary{}, errors.Join(fmt.Errorf("record the saved transactions: %w", err), os.RemoveAll(s.Directory))
	}
	f.saved = s
	return s, nil
}

// extract exports the transactions to a new directory, and returns their summary with its name and the rows.
func (f *rejoin) extract(
	ctx context.Context, u unique, s summary, describe func(summary) datadir.SavedDescription,
) (summary, error) {
	s.Directory = f.siblingDirs().AsideName()
	if err := f.savedStore().Extract(f.peer, s.Directory, func(dir string) (datadir.SavedDescription, error) {
		err := f.exportUnique(ctx, u, dir, &s)
		return describe(s), err
	}); err != nil {
		return summary{}, fmt.Errorf("save %d transactions that only this host has: %w", s.Transactions, err)
	}
	return s, nil
}

// replaceSummary updates the summary of a directory that an earlier attempt has saved, and drafts its report.
func (f *rejoin) replaceSummary(ctx context.Context, s summary) error {
	if err := errors.Join(f.savedStore().Summarize(s.Directory, s.forStore(s)), f.recordDiscarded(ctx, s)); err != nil {
		return err
	}
	f.saved = s
	f.draftReport()
	return nil
}

// reportDiverged passes the last saved transactions to the agent. A rejoin may save the same ones twice: before it
// truncates the binlog, and before it clones.
func (f *rejoin) reportDiverged() {
	if f.saved.Directory == "" {
		return
	}
	f.notices.Expire()
	// That they are unacknowledged is not proved before checkTruncation, which a later rejoin runs.
	if s := f.saved; s.onlyCopy() && (!s.unacknowledged() || f.inst.ReadMeta().Tail == "") {
		datadir.SavedReport(f.peer, s.divergence())
	}
}

// draftReport keeps the report of the last saved transactions safe from a crash before reportDiverged.
func (f *rejoin) draftReport() { datadir.SavedDraft(f.peer, f.saved.divergence()) }

// toReport returns the summary that the rejoin's one report describes: s, or that of the transactions saved before.
func (f *rejoin) toReport(s summary) summary {
	if f.saved.outweighs(s) {
		return f.saved
	}
	return s
}

// summarizeDataDir describes the transactions that only the data directory has, while it is at dir. What no truncation
// has removed was committed, so it may have been acknowledged.
func (f *rejoin) summarizeDataDir(dir string) (unique, summary) {
	was := f.withLogPaths(dir)
	u := f.findUnique(dir, f.replaced)
	s := f.summarize(u, was, datadir.SaveAndWarn)
	s.Acknowledged = s.onlyCopy()
	s.Verified = f.replaced.accepted
	s.Replicated = f.replaced.aheadOfMirror && f.isReplicated(u, was)
	return u, s
}

// exportReplaced writes the diverged transactions into a replaced data directory, and returns its summary.
func (f *rejoin) exportReplaced(ctx context.Context, dir string) (s summary, exported bool) {
	u, s := f.summarizeDataDir(dir)
	s.Directory = dir
	err := f.exportUnique(ctx, u, dir, &s)
	if err != nil && s.onlyCopy() {
		s.Incomplete = err.Error()
	}
	if err := f.recordDiscarded(ctx, s); err != nil {
		f.log.WarnContext(ctx, "could not record the discarded transactions", slog.Any("error", err))
	}
	return s, err == nil
}

// exportUnique writes the transactions into dir as SQL. It copies logs that cannot be decoded.
func (f *rejoin) exportUnique(ctx context.Context, u unique, dir string, s *summary) (err error) {
	if s.Transactions > 0 {
		err = f.writeStatements(ctx, u, dir, s)
	}
	if ctx.Err() != nil || (err == nil && u.incomplete == nil) {
		return context.Cause(ctx)
	}
	f.log.WarnContext(ctx, "saving whole log files", slog.Any("error", errors.Join(err, u.incomplete)))
	for _, name := range slices.Concat(u.logged.Files, u.received.Files) {
		if filesys.IsWithin(dir, name) {
			continue
		}
		if err := f.writeSaved(filepath.Join(dir, filepath.Base(name)), func(out *os.File) error {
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
func (f *rejoin) writeStatements(ctx context.Context, u unique, dir string, s *summary) (err error) {
	if len(u.received.Transactions) > 0 {
		name := filepath.Join(dir, receivedFile)
		if err := f.writeSaved(name, func(out *os.File) error { return binlog.Extract(out, u.received) }); err != nil {
			return err
		}
		u.received.Files = []string{name}
	}
	name := filepath.Join(dir, statementsFile)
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

// recordDiscarded records discarded transactions in the agent's log, the progress report, and a file next to the data
// directory, which outlives the saved directory.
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
	return f.siblingDirs().AppendBeside(agentfile.Discarded, string(line))
}
