//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A mirror whose replication threads have stopped may have acknowledged commits in its relay log only, and START SLAVE
// in GTID mode deletes that log: it counts on the primary to send everything again. The primary may be gone. So the
// engine finds the pending transactions in the files, and points the server's own applier at them by file and offset.
//
// Piping the files through mariadb-binlog is no substitute: it drops the rows of a transaction that spans two files,
// and the server records the GTID all the same.

// relayLog is what a relay log holds beyond the applied position.
type relayLog struct {
	files   []string
	pending []transaction
	// runs are the pending transactions, split wherever something lies between two of them that must not be applied:
	// an applied transaction of another domain, or a fragment.
	runs [][]transaction
}

func (l relayLog) has(g gtid) bool {
	return slices.ContainsFunc(l.pending, func(t transaction) bool { return t.gtid == g })
}

// relayFilesIn returns the files that the relay log's index lists, oldest first.
func (e *Engine) relayFilesIn(index string) (paths []string, err error) {
	text, err := os.ReadFile(e.resolve(index))
	if err != nil {
		return nil, fmt.Errorf("read the index of the relay log: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		if name := strings.TrimRight(line, "\n"); name != "" {
			paths = append(paths, e.resolve(name))
		}
	}
	return paths, nil
}

// resolve returns the path of a file as the server would find it.
func (e *Engine) resolve(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return e.path(name)
}

// readRelay finds the transactions that are not applied yet.
func (e *Engine) readRelay(ctx context.Context) (relayLog, error) {
	applied, err := e.acting.applied(ctx)
	if err != nil {
		return relayLog{}, err
	}
	found, err := e.acting.one(ctx, "select @@global.relay_log_index as name")
	if err != nil {
		return relayLog{}, err
	}
	paths, err := e.relayFilesIn(found["name"])
	if err != nil {
		return relayLog{}, err
	}
	return pendingIn(paths, applied)
}

func pendingIn(paths []string, applied position) (relayLog, error) {
	l := relayLog{files: paths}
	var gap error
	var starts []int
	seen, contiguous := map[uint32]bool{}, false
	// The primary begins each of its files with a list of all earlier GTIDs, which are applied or pending by then.
	reached := maps.Clone(applied)
	err := transactions(paths, func(before position) {
		if !reached.covers(before) {
			gap = fmt.Errorf("the mirror has received transactions up to %v, but has only those up to %v", before, reached)
		}
	}, func(t transaction) {
		reached.pass(t.gtid)
		last, first := applied[t.domain], !seen[t.domain]
		seen[t.domain] = true
		if t.number <= last.number {
			contiguous = false
			return
		}
		// The server may purge a file while another domain's transaction in it is still being applied.
		if first && t.number != last.number+1 {
			gap = fmt.Errorf("the relay log continues with %v, but only transactions up to %v are applied", t.gtid, last)
		}
		if !contiguous || t.afterFragment {
			starts = append(starts, len(l.pending))
		}
		l.pending, contiguous = append(l.pending, t), true
	})
	for i, start := range starts {
		end := len(l.pending)
		if i+1 < len(starts) {
			end = starts[i+1]
		}
		l.runs = append(l.runs, l.pending[start:end])
	}
	return l, errors.Join(err, gap)
}

// applyRelay applies what a mirror with stopped replication threads has received. It may be repeated.
func (e *Engine) applyRelay(ctx context.Context) error {
	if err := e.replayRelay(ctx); err != nil {
		return fmt.Errorf("apply the relay log: %w", err)
	}
	return nil
}

func (e *Engine) replayRelay(ctx context.Context) error {
	before, err := e.acting.applied(ctx)
	if err != nil {
		return err
	}
	l, err := e.readRelay(ctx)
	if err != nil {
		return err
	}
	if err := e.forgetLocal(ctx, l); err != nil {
		return err
	}
	// DDL and the record of its GTID are not atomic: after a crash the binary log may be ahead.
	if err := e.takeLogged(ctx); err != nil {
		return err
	}
	applied, err := e.acting.applied(ctx)
	if err == nil && !before.covers(applied) {
		l, err = e.readRelay(ctx)
	}
	if err != nil || len(l.pending) == 0 {
		return err
	}
	began := now()
	restore, err := e.liftLimits(ctx)
	if err != nil {
		return err
	}
	defer restore()
	for _, run := range l.runs {
		if err := e.applyRun(ctx, l.files, run); err != nil {
			return err
		}
	}
	e.log.InfoContext(ctx, "applied the relay log", slog.Int("transactions", len(l.pending)),
		slog.String("last", l.pending[len(l.pending)-1].String()), slog.Duration("took", since(began)))
	return nil
}

// applyRun has the server apply consecutive transactions of its relay log.
func (e *Engine) applyRun(ctx context.Context, files []string, run []transaction) error {
	start, end := run[0].start, run[len(run)-1].end
	wanted := position{}
	for _, t := range run {
		wanted.pass(t.gtid)
	}
	// Naming a place in the relay log keeps CHANGE MASTER from deleting it.
	if err := e.acting.exec(ctx, "change master to master_use_gtid = no, master_delay = 0, relay_log_file = ?, "+
		"relay_log_pos = ?", filepath.Base(files[start.file]), start.offset); err != nil {
		return err
	}
	if err := e.acting.exec(ctx, "start slave sql_thread until relay_log_file = ?, relay_log_pos = ?",
		filepath.Base(files[end.file]), end.offset); err != nil {
		return err
	}
	return errors.Join(e.awaitApplied(ctx, wanted), e.acting.do(ctx, "stop slave"))
}

// takeLogged advances gtid_slave_pos to the end of the binlog, because client transactions advance only the binlog
// position. Replication must be stopped.
func (e *Engine) takeLogged(ctx context.Context) error {
	found, err := e.acting.one(ctx, "select @@global.gtid_binlog_pos as logged, @@global.gtid_slave_pos as applied")
	if err != nil {
		return err
	}
	logged, errLogged := parsePosition(found["logged"])
	applied, errApplied := parsePosition(found["applied"])
	if err := errors.Join(errLogged, errApplied); err != nil || applied.covers(logged) {
		return err
	}
	for domain, g := range applied {
		if _, there := logged[domain]; !there {
			logged[domain] = g
		}
	}
	return e.acting.exec(ctx, "set global gtid_slave_pos = ?", logged.String())
}

// asAgent prepares a program that logs in to the local server with the agent's account.
func (e *Engine) asAgent(ctx context.Context, name string, args ...string) (*exec.Cmd, error) {
	cmd, err := e.tool(ctx, name, args...)
	if err != nil {
		return nil, err
	}
	if e.cfg.User != e.user.Name {
		cmd.SysProcAttr.Credential = nil // unix_socket authentication checks the OS user.
	}
	if e.cfg.PasswordFile != "" {
		password, err := firstLine(e.cfg.PasswordFile)
		if err != nil {
			return nil, fmt.Errorf("password_file: %w", err)
		}
		cmd.Env = append(cmd.Env, "MYSQL_PWD="+password)
	}
	return cmd, nil
}

// logFiles returns the numbered files of a binlog, oldest first.
func logFiles(base string) ([]string, error) {
	found, err := filepath.Glob(globEscape(base) + ".[0-9]*")
	if err != nil {
		return nil, fmt.Errorf("list the binlog files: %w", err)
	}
	found = slices.DeleteFunc(found, func(name string) bool {
		return strings.Trim(strings.TrimPrefix(filepath.Ext(name), "."), "0123456789") != ""
	})
	// The numbers have six digits, and more when those are used up.
	slices.SortFunc(found, func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
	return found, nil
}

func globEscape(name string) string {
	return strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `\`, `\\`).Replace(name)
}
