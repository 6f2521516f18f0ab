package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// localTimeout ends a statement that a damaged server does not answer.
const localTimeout = 20 * time.Second

// Administer runs statements in one session of the host's superuser, and returns the rows of all results. It uses the
// Unix socket, which no fence closes, and overrides the settings under which a statement has another meaning. On
// PostgreSQL, a statement may be a command of psql.
func (h *Host) Administer(ctx context.Context, statements ...string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	var cmd *exec.Cmd
	switch k := h.engine.(type) {
	case *postgresKit:
		cmd = k.command(ctx, "psql", "-XwAtq", "-F\t", "-vON_ERROR_STOP=1", "-h", k.socketDir(), "-p", h.databasePort())
		for _, sql := range statements {
			cmd.Args = append(cmd.Args, "-c", sql)
		}
		cmd.Env = append(cmd.Env, "PGOPTIONS=-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 "+
			"-c search_path=public -c quote_all_identifiers=off -c default_transaction_read_only=off "+
			`-c default_transaction_isolation=read\ committed`)
	case *mariadbKit:
		cmd = k.clientCommand(ctx, "mariadb", "--execute=SET sql_mode = '', autocommit = 1, sql_select_limit = 1000000, "+
			"sql_big_selects = 1, max_statement_time = 0; "+strings.Join(statements, "; "))
		cmd.Args = append(cmd.Args, "--batch", "--skip-column-names")
	default:
		return nil, errors.New("this needs engine postgres or mariadb")
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run SQL on %s: %w: %s", h.Name, err, strings.TrimSpace(stderr.String()))
	}
	var rows [][]string
	for line := range strings.Lines(string(out)) {
		rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return rows, nil
}

// WriteOffline runs one line of SQL on a stopped PostgreSQL standby, as an administrator would who starts it without
// standby.signal and then puts that file back.
func (h *Host) WriteOffline(ctx context.Context, sql string) error {
	k, err := h.requirePostgres()
	if err != nil {
		return err
	}
	if !h.IsOff() {
		return fmt.Errorf("%s must be off before its standby can be written to", h.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	signal := filepath.Join(k.dataDir(), "standby.signal")
	// A killed postmaster that nobody has reaped yet would seem to hold its lock file.
	if err := errors.Join(os.Remove(signal), os.RemoveAll(filepath.Join(k.dataDir(), "postmaster.pid"))); err != nil {
		return err
	}
	cmd := k.command(ctx, "postgres", "--single", "-D", k.configDir(), "-c", "exit_on_error=on",
		"-c", "synchronous_commit=local", "-c", "log_destination=stderr", "postgres")
	cmd.Stdin = strings.NewReader(sql + "\n")
	return errors.Join(runCommand(cmd), k.writeFile(signal, ""))
}
