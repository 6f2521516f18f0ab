//go:build linux

package mariadb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// A rejoin discards transactions that only this host has. They are counted first, and saved if they may have been
// acknowledged. After a forced failover, or if the primary ran without a mirror, no other copy exists.

// saveDiverged counts the transactions that the primary lacks, and saves them if they may have been acknowledged. After
// an error, a rejoin would lose them.
func (f *rejoin) saveDiverged(ctx context.Context) error {
	was := f.inst.ReadMeta()
	s := summary{Time: clock.Now().UTC().Format(time.RFC3339), Primary: f.peer.Host, Acknowledged: was.Alone}
	files, err := binlog.Files(was.Binlog)
	if was.Binlog == "" || err != nil {
		return err
	}
	missing, err := f.countDiverged(was, files, &s)
	if err != nil {
		s.Incomplete, missing.Files = err.Error(), files
	}
	if s.Acknowledged && s.onlyCopy() {
		f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "saving diverged transactions"})
		s.Directory = f.siblingDirs().AsideName()
		if err := errors.Join(os.Mkdir(s.Directory, 0o700), os.Lchown(s.Directory, f.user.UID, f.user.GID)); err != nil {
			return fmt.Errorf("save %d transactions that only this host has: %w", s.Transactions, err)
		}
		if err := f.writeStatements(ctx, s.Directory, missing.Before, missing.Files, &s); err != nil {
			return errors.Join(fmt.Errorf("save %d transactions that only this host has: %w", s.Transactions, err),
				os.RemoveAll(s.Directory))
		}
	}
	f.tailDir = s.Directory
	return f.recordDiscarded(ctx, s)
}

// countDiverged finds the transactions in a binlog that the primary lacks, and describes them in s.
func (f *rejoin) countDiverged(was instance.Meta, files []string, s *summary) (missing binlog.Missing, err error) {
	if was.Written { // Replicated transactions may follow a local one.
		missing, err = binlog.FindMissing(files, f.up.history)
	} else {
		missing, err = binlog.FindDiverged(files, f.up.history, f.up.applied)
	}
	if found := missing.Transactions; len(found) > 0 {
		s.Transactions, s.From, s.To = len(found), found[0].String(), found[len(found)-1].String()
	}
	s.clients = missing.Measure(sqlconn.Schema)
	commits := s.clients.Commits
	s.ClientTransactions = &commits
	s.Acknowledged = s.Acknowledged || (s.clients.Commits > 0 || err != nil) && f.mayFollowReplica(was)
	return missing, err
}

// mayFollowReplica reports whether a replica may have been promoted since this host last took part. That loses even
// commits which the mirror has acknowledged. Only a primary that was directly succeeded by its mirror can rule it out.
func (f *rejoin) mayFollowReplica(was instance.Meta) bool {
	t := f.currentTopology()
	succeeded := was.Role == instance.WasPrimary && t.Epoch == was.Epoch+1 &&
		strings.HasPrefix(was.Mirror, f.peer.Host+"=")
	return (len(t.Hosts) > 0 || was.Epoch > 0) && !succeeded
}

// reportDiverged passes the last saved transactions to the agent. A rejoin may save the same ones twice: before it
// truncates the binlog, and before it clones.
func (f *rejoin) reportDiverged() {
	s := f.saved
	if f.peer.OnDiverged == nil || s.Transactions == 0 && !s.onlyCopy() {
		return
	}
	if s.clients.SavedIn = s.Directory; s.Transactions == 0 {
		s.clients.Commits = -1
	}
	f.peer.OnDiverged(s.clients)
}

// summarizeReplaced writes a summary of the diverged transactions into a replaced data directory.
func (f *rejoin) summarizeReplaced(ctx context.Context, dir string) {
	was := instance.ReadMetaIn(dir)
	s := summary{Time: clock.Now().UTC().Format(time.RFC3339), Primary: f.peer.Host, Directory: dir,
		Acknowledged: true} // What no truncation has removed was committed.
	base := was.Binlog
	if filepath.Dir(base) == f.cfg.DataDir {
		base = filepath.Join(dir, filepath.Base(base))
	}
	files, err := binlog.Files(base)
	if err == nil && (base == "" || len(files) == 0) {
		err = errors.New("its binary log was not found")
	}
	var missing binlog.Missing
	if err == nil {
		missing, err = f.countDiverged(was, files, &s)
	}
	if s.Transactions > 0 {
		err = f.writeStatements(ctx, dir, missing.Before, missing.Files, &s)
	}
	if err != nil {
		s.Incomplete = err.Error()
	}
	tail := f.saved
	err = f.recordDiscarded(ctx, s)
	if tail.clients.Commits > s.clients.Commits {
		f.saved = tail // The truncation has removed commits that may have been acknowledged.
	} else if err == nil && s.Incomplete == "" && f.tailDir != "" {
		err = os.RemoveAll(f.tailDir) // The replaced directory contains the same transactions.
	}
	if err != nil {
		f.log.WarnContext(ctx, "failed to summarize the discarded transactions", slog.Any("error", err))
	}
}

// writeStatements writes the transactions after the given position as SQL, and counts the rows that they change.
func (f *rejoin) writeStatements(
	ctx context.Context, dir string, before binlog.Position, files []string, s *summary,
) error {
	args := []string{"--no-defaults", "--verbose"}
	if len(before) > 0 {
		args = append(args, "--start-position="+before.String())
	}
	cmd, err := f.inst.Command(ctx, instance.BinlogProgram, append(args, files...)...)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, statementsFile)
	out, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", instance.BinlogProgram, err, instance.LastLines(output.String()))
	}
	if err := errors.Join(out.Chown(f.user.UID, f.user.GID), out.Sync()); err != nil {
		return err
	}
	s.Rows, err = binlog.CountChangedRows(name)
	return err
}

// recordDiscarded records discarded transactions in the agent's log, the progress report, the saved directory, and a
// file next to the data directory, which outlives the saved directory.
func (f *rejoin) recordDiscarded(ctx context.Context, s summary) error {
	if s.Transactions == 0 && s.Incomplete == "" && s.Directory == "" {
		return nil
	}
	f.log.WarnContext(ctx, "discarding transactions that the primary does not have",
		slog.Int("transactions", s.Transactions), slog.String("from", s.From), slog.String("to", s.To),
		slog.Bool("may_be_acknowledged", s.Acknowledged), slog.String("directory", s.Directory),
		slog.String("incomplete", s.Incomplete))
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: s.describe()})
	line, err := json.Marshal(s)
	if err != nil {
		return err
	}
	err = f.siblingDirs().AppendBeside(".discarded", string(line))
	if s.Directory == "" {
		return err
	}
	f.saved = s
	files, open := owner.Open(s.Directory, f.user)
	if open != nil {
		return errors.Join(err, open)
	}
	defer files.Close()
	return errors.Join(err, files.Write(summaryFile, append(line, '\n'), 0o600, true))
}
