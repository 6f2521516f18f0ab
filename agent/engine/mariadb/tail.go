//go:build linux

package mariadb

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Before a rejoin takes away transactions that only this host has, they are counted, and kept if a client may have
// been told of them: after a forced failover, or one of a primary that was alone, this is the only place where they
// still are.

const (
	summaryFile = "summary.json"
	// statementsFile has the transactions as statements that the client can run, with the rows in words beside them.
	statementsFile = "transactions.sql"
)

// summary is what is known of discarded transactions.
type summary struct {
	Time    string `json:"time"`
	Primary string `json:"primary"` // that was followed instead
	From    string `json:"from,omitempty"`
	To      string `json:"to,omitempty"`
	// Transactions is how many there are.
	Transactions int `json:"transactions"`
	// Acknowledged says that clients may have been told of them.
	Acknowledged bool `json:"acknowledged"`
	// Rows are those that were changed, by table.
	Rows       map[string]int `json:"rows,omitempty"`
	Directory  string         `json:"directory,omitempty"`
	Incomplete string         `json:"incomplete,omitempty"` // why not all of it was read
}

// onlyCopy says that what was kept may be the only place where an acknowledged transaction still is. It is deleted by
// nobody but a person.
func (s summary) onlyCopy() bool { return s.Acknowledged && (s.Transactions > 0 || s.Incomplete != "") }

func (s summary) sentence() string {
	text := fmt.Sprintf("%d transactions that %s does not have", s.Transactions, s.Primary)
	var tables []string
	for table, rows := range s.Rows {
		tables = append(tables, fmt.Sprintf("%d in %s", rows, table))
	}
	slices.Sort(tables)
	if len(tables) > 0 {
		text += " (rows: " + strings.Join(tables[:min(len(tables), 5)], ", ") + ")"
	}
	if !s.Acknowledged {
		text += ", none of them acknowledged"
	}
	return text
}

// missing are the transactions in the files of a log, oldest first, that another log does not have, what was before
// them, and the files from the one in which they begin.
func missing(files []string, other history) (before position, found []gtid, rest []string, err error) {
	for i, name := range slices.Backward(files) {
		here, shared := position{}, true
		var more []gtid
		err := transactions([]string{name}, func(begin position) {
			maps.Copy(here, begin)
			shared = other.hasAll(begin)
		}, func(t transaction) {
			if !other.has(t.gtid) {
				more = append(more, t.gtid)
			} else if len(more) == 0 {
				here.pass(t.gtid)
			}
		})
		if err != nil {
			return nil, nil, nil, err
		}
		before, found, rest = here, append(more, found...), files[i:]
		if shared {
			break
		}
	}
	return before, found, rest, nil
}

// keepTail counts what the primary does not have, and keeps what was acknowledged. An error says that it would be lost.
func (f *following) keepTail(ctx context.Context) error {
	was := f.readNote()
	s := summary{Time: now().UTC().Format(time.RFC3339), Primary: f.peer.Host, Acknowledged: was.Alone}
	files, err := logFiles(was.Binlog)
	if was.Binlog == "" || err != nil {
		return err
	}
	before, found, rest, err := missing(files, f.up.history)
	if err != nil {
		s.Incomplete, rest = err.Error(), files
	}
	if s.Transactions = len(found); len(found) > 0 {
		s.From, s.To = found[0].String(), found[len(found)-1].String()
	}
	if s.onlyCopy() {
		f.tell(engine.Progress{Step: "keep-aside", Detail: "keeps what only this host has"})
		s.Directory = f.beside().AsideName()
		if err := errors.Join(os.Mkdir(s.Directory, 0o700), os.Lchown(s.Directory, f.user.UID, f.user.GID)); err != nil {
			return fmt.Errorf("keep %d transactions that only this host has: %w", s.Transactions, err)
		}
		if err := f.writeStatements(ctx, s.Directory, before, rest, &s); err != nil {
			return errors.Join(fmt.Errorf("keep %d transactions that only this host has: %w", s.Transactions, err),
				os.RemoveAll(s.Directory))
		}
	}
	f.tailDir = s.Directory
	return f.noteDiscarded(ctx, s)
}

// summarize says in a replaced directory what in it the primary does not have.
func (f *following) summarize(ctx context.Context, dir string) {
	was := readNoteIn(dir)
	s := summary{Time: now().UTC().Format(time.RFC3339), Primary: f.peer.Host, Directory: dir,
		Acknowledged: was.Alone || was.Role != wasMirror && was.Role != wasPrimary}
	base := was.Binlog
	if filepath.Dir(base) == f.cfg.DataDir {
		base = filepath.Join(dir, filepath.Base(base))
	}
	files, err := logFiles(base)
	if err == nil && (base == "" || len(files) == 0) {
		err = errors.New("its binary log was not found")
	}
	var before position
	var found []gtid
	if err == nil {
		before, found, files, err = missing(files, f.up.history)
	}
	if s.Transactions = len(found); len(found) > 0 {
		// A mirror holds no commit, so a client that wrote to it was told that the write had succeeded.
		s.Acknowledged = s.Acknowledged || was.Written
		s.From, s.To = found[0].String(), found[len(found)-1].String()
		err = errors.Join(err, f.writeStatements(ctx, dir, before, files, &s))
	}
	if err != nil {
		s.Incomplete = err.Error()
	}
	err = f.noteDiscarded(ctx, s)
	if err == nil && s.Incomplete == "" && f.tailDir != "" {
		err = os.RemoveAll(f.tailDir) // The whole directory has the same.
	}
	if err != nil {
		f.log.WarnContext(ctx, "no summary of what is discarded", slog.Any("error", err))
	}
}

// writeStatements writes the transactions behind one as statements, and counts the rows that they change.
func (f *following) writeStatements(
	ctx context.Context, dir string, before position, files []string, s *summary,
) error {
	args := []string{"--no-defaults", "--verbose"}
	if len(before) > 0 {
		args = append(args, "--start-position="+before.String())
	}
	cmd, err := f.tool(ctx, binlogProgram, append(args, files...)...)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, statementsFile)
	out, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", binlogProgram, err, lastLines(said.String()))
	}
	if err := errors.Join(out.Chown(f.user.UID, f.user.GID), out.Sync()); err != nil {
		return err
	}
	s.Rows, err = changedRows(name)
	return err
}

// changedRows counts the rows in a file of statements, by table. The program writes each as "### INSERT INTO `a`.`b`".
func changedRows(name string) (map[string]int, error) {
	in, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	found := map[string]int{}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue // A value, or a part of a coded one.
		}
		for _, verb := range []string{"### INSERT INTO ", "### UPDATE ", "### DELETE FROM "} {
			if table, is := strings.CutPrefix(string(line), verb); is {
				found[strings.ReplaceAll(strings.TrimSpace(table), "`", "")]++
			}
		}
		if err != nil {
			return found, nil // The end of the file.
		}
	}
}

// noteDiscarded keeps a record of what is discarded: in the log, in the step that is shown, in the directory that
// keeps it, and in a file beside the data directory, which outlives it.
func (f *following) noteDiscarded(ctx context.Context, s summary) error {
	if s.Transactions == 0 && s.Incomplete == "" && s.Directory == "" {
		return nil
	}
	f.log.WarnContext(ctx, "transactions that the primary does not have are discarded",
		slog.Int("transactions", s.Transactions), slog.String("from", s.From), slog.String("to", s.To),
		slog.Bool("may_be_acknowledged", s.Acknowledged), slog.String("directory", s.Directory),
		slog.String("incomplete", s.Incomplete))
	f.tell(engine.Progress{Step: "keep-aside", Detail: s.sentence()})
	line, err := json.Marshal(s)
	if err != nil {
		return err
	}
	err = f.beside().AppendBeside(".discarded", string(line))
	if s.Directory == "" {
		return err
	}
	files, open := owner.Open(s.Directory, f.user)
	if open != nil {
		return errors.Join(err, open)
	}
	defer files.Close()
	return errors.Join(err, files.Write(summaryFile, append(line, '\n'), 0o600, true))
}

// kept is a directory that an earlier rejoin has set aside, with what is known of it.
type kept struct {
	path string
	summary
	known bool
}

func (k kept) onlyCopy() bool { return !k.known || k.summary.onlyCopy() }

func (e *Engine) kept() ([]kept, error) {
	found, err := e.beside().Kept()
	all := make([]kept, len(found))
	for i, dir := range found {
		all[i].path = dir
		text, err := os.ReadFile(filepath.Join(dir, summaryFile))
		all[i].known = err == nil && json.Unmarshal(text, &all[i].summary) == nil
	}
	return all, err
}

// prune deletes kept directories beyond the number to be kept, but none that may hold what is nowhere else.
func (e *Engine) prune() error {
	all, err := e.kept()
	if err != nil {
		return err
	}
	spare := slices.DeleteFunc(all, kept.onlyCopy)
	for _, dir := range spare[:max(0, len(spare)-e.cfg.Rejoin.KeepDiverged)] {
		e.log.Info("kept directory deleted: all that it holds is elsewhere, and rejoin.keep_diverged newer ones stay",
			slog.String("dir", dir.path))
		if err := os.RemoveAll(dir.path); err != nil {
			return fmt.Errorf("delete a kept directory: %w", err)
		}
	}
	return nil
}
