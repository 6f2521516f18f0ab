package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// Manual operations of a PostgreSQL administrator.

// Session connects to the host's server from outside, overriding read-only and timeout defaults.
func (h *Host) Session(ctx context.Context) (*pgconn.PgConn, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	config, err := h.administratorConfig()
	if err != nil {
		return nil, err
	}
	return pgconn.ConnectConfig(ctx, config)
}

func (h *Host) administratorConfig() (*pgconn.Config, error) {
	config, err := postgresConfig(h.fleet.outside, h.Database)
	if err != nil {
		return nil, err
	}
	maps.Copy(config.RuntimeParams, map[string]string{
		"default_transaction_read_only": "off", "statement_timeout": "0", "lock_timeout": "0", "idle_session_timeout": "0",
		"idle_in_transaction_session_timeout": "0",
	})
	return config, nil
}

// SQL executes statements and returns the first field of the last result.
func (h *Host) SQL(ctx context.Context, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := h.Session(ctx)
	if err != nil {
		return "", fmt.Errorf("log in to %s: %w", h.Name, err)
	}
	defer closePostgres(c)
	results, err := c.Exec(ctx, sql).ReadAll()
	if err != nil {
		return "", fmt.Errorf("%s: %s: %w", h.Name, sql, err)
	}
	if len(results) == 0 || len(results[len(results)-1].Rows) == 0 {
		return "", nil
	}
	return string(results[len(results)-1].Rows[0][0]), nil
}

// ConfigFile returns the path of a server configuration file. postgresql.auto.conf is always in the data
// directory.
func (h *Host) ConfigFile(name string) (string, error) {
	k, err := h.requirePostgres()
	if err != nil {
		return "", err
	}
	if name == "postgresql.auto.conf" {
		return filepath.Join(k.dataDir(), name), nil
	}
	return filepath.Join(k.configDir(), name), nil
}

// AppendConfig appends lines to a configuration file. They take effect at the next reload or restart.
func (h *Host) AppendConfig(name string, lines ...string) error {
	path, err := h.ConfigFile(name)
	if err != nil {
		return err
	}
	if err := appendLines(path, lines); err != nil {
		return fmt.Errorf("configure %s: %w", h.Name, err)
	}
	return nil
}

// MainConfigFile returns postgresql.conf, or MariaDB's option file.
func (h *Host) MainConfigFile() string {
	if k, ok := h.engine.(*mariadbKit); ok {
		return k.optionFile()
	}
	return filepath.Join(h.engine.(*postgresKit).configDir(), "postgresql.conf")
}

func appendLines(path string, lines []string) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n" + strings.Join(lines, "\n") + "\n")
	return errors.Join(err, f.Close())
}

// ReplaceInConfig replaces the matches of pattern in a configuration file.
func (h *Host) ReplaceInConfig(name, pattern, by string) error {
	path, err := h.ConfigFile(name)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("configure %s: %w", h.Name, err)
	}
	return os.WriteFile(path, regexp.MustCompile(pattern).ReplaceAll(text, []byte(by)), 0o600)
}

// Reload makes the server reload its configuration.
func (h *Host) Reload() error { return h.signalMain(syscall.SIGHUP) }

// ServerLog returns the whole server log.
func (h *Host) ServerLog() string {
	text, _ := os.ReadFile(h.serverLog())
	return string(text)
}

// Wipe deletes the PostgreSQL or MariaDB database of a host without power.
func (h *Host) Wipe() error {
	data := filepath.Join(h.dataDir(), "data")
	entries, err := os.ReadDir(data)
	if err != nil {
		return fmt.Errorf("delete the data of %s: %w", h.Name, err)
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(data, e.Name())); err != nil {
			return fmt.Errorf("delete the data of %s: %w", h.Name, err)
		}
	}
	return nil
}

// ReusePID simulates PID reuse after a boot: until free is called, postmaster.pid of a powered-off host names an
// unrelated process of the database user.
func (h *Host) ReusePID() (free func(), err error) {
	k, err := h.requirePostgres()
	if err != nil {
		return nil, err
	}
	path := filepath.Join(k.dataDir(), "postmaster.pid")
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return func() {}, nil // its server did not run
	}
	if err != nil {
		return nil, err
	}
	other, err := startProcess(program{log: os.DevNull, path: "sleep", args: []string{"3600"},
		before: []string{"setpriv", "--reuid", postgrestest.OSUser(), "--regid", postgrestest.OSUser(), "--init-groups"}})
	if err != nil {
		return nil, err
	}
	h.fleet.killOnClose(other)
	_, rest, _ := strings.Cut(string(text), "\n")
	return other.kill, os.WriteFile(path, fmt.Appendf(nil, "%d\n%s", other.cmd.Process.Pid, rest), 0o600)
}

// CheckSQL returns nil if a query returns want.
func (h *Host) CheckSQL(ctx context.Context, sql, want string) error {
	got, err := h.SQL(ctx, sql)
	return cmp.Or(err, testenv.Want(got == want, "%s: %s: got %q, want %q", h.Name, sql, got, want))
}
