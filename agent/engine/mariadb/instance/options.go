//go:build linux

package instance

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// FixOptions is the remedy for an error from CheckStartable.
const FixOptions = "correct the server's option files"

// optionCache caches the parsed and validated option files until one changes, so that neither the readiness checks nor
// a promotion has to start a program.
type optionCache struct {
	mu     sync.Mutex
	stamp  string
	readAt time.Time
	text   string
	err    error

	lastValid atomic.Pointer[string] // the last text that was read without an error

	validating sync.Mutex
	validated  string // the stamp for which invalid is known
	invalid    optionProblem
}

// optionProblem is why the server rejects its options. The zero value is none.
type optionProblem struct {
	text    string
	unknown string // the option that the server does not know, if that is why
}

// ErrPluginsUnknown means that an unknown option may belong to a plugin, and no server is available to check.
var ErrPluginsUnknown = errors.New("the installed plugins could not be listed")

// optionMaxAge bounds the cache's life, because the server may read files that scanOptionFiles does not know.
const optionMaxAge = time.Minute

// scanOptionFiles returns a fingerprint of the option files and their includes, and the included directories.
func (in *Instance) scanOptionFiles() (fingerprint string, dirs []string) {
	queue := []string{in.cfg.ConfigFile}
	if in.cfg.ConfigFile == "" {
		queue = []string{"/etc/my.cnf", "/etc/mysql/my.cnf", filepath.Join(in.user.Home, ".my.cnf")}
	}
	var stamp strings.Builder
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		var file, dir unix.Stat_t
		// A missing file has the zero stamp.
		_ = unix.Stat(name, &file)
		_ = unix.Stat(filepath.Dir(name), &dir)
		text, _ := os.ReadFile(name) // So does an unreadable file.
		fmt.Fprintln(&stamp, name, file.Mode, file.Uid, file.Gid, dir.Mode, dir.Uid, dir.Gid, string(text))
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if dir, ok := strings.CutPrefix(line, "!includedir"); ok {
				found, _ := filepath.Glob(filesys.GlobEscape(strings.TrimSpace(dir)) + "/*.cnf") // The pattern is valid.
				queue = append(queue, found...)
				dirs = append(dirs, filepath.Clean(strings.TrimSpace(dir)))
			} else if file, ok := strings.CutPrefix(line, "!include"); ok {
				queue = append(queue, strings.TrimSpace(file))
			}
		}
	}
	return stamp.String(), dirs
}

// OptionArgs returns the arguments that make a MariaDB program read the administrator's option file.
func (in *Instance) OptionArgs() []string {
	if in.cfg.ConfigFile == "" {
		return nil
	}
	return []string{"--defaults-file=" + in.cfg.ConfigFile}
}

// printOptions returns the server's options as my_print_defaults prints them, one per line.
func (in *Instance) printOptions(ctx context.Context) (string, error) {
	stamp, _ := in.scanOptionFiles()
	c := &in.options
	c.mu.Lock()
	defer c.mu.Unlock()
	if stamp == c.stamp && clock.Since(c.readAt) < optionMaxAge {
		return c.text, c.err
	}
	cmd, err := in.Command(ctx, OptionsProgram, append(in.OptionArgs(), "--mysqld")...)
	if err != nil {
		return "", err
	}
	text, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("read the server's option files: %w", ToolError(err))
		// The program does not report why it cannot open a file.
		if _, cause := os.ReadFile(in.cfg.ConfigFile); cause != nil && in.cfg.ConfigFile != "" {
			err = fmt.Errorf("read the server's option files: %w", cause)
		}
	}
	if err == nil {
		c.lastValid.Store(new(string(text)))
	}
	if hasFinished(ctx, cmd) {
		c.stamp = stamp
		c.readAt = clock.Now()
		c.text = string(text)
		c.err = err
	}
	return string(text), err
}

// ReadOptions returns the settings in the option files, by name.
func (in *Instance) ReadOptions(ctx context.Context) (map[string]string, error) {
	text, err := in.printOptions(ctx)
	return conf.ParseOptions(text), err
}

// WantsScheduler reports whether the administrator has enabled the event scheduler. The agent's option file is read
// last and always disables it, so the preceding value counts.
func (in *Instance) WantsScheduler(ctx context.Context) (bool, error) {
	text, err := in.printOptions(ctx)
	return conf.SchedulerEnabled(text), err
}

// CheckStartable fails if the installed server would refuse to start with the option files as they are now. The error
// wraps supervisor.ErrCannotStart unless the check itself has failed. s is used to list the installed plugins.
func (in *Instance) CheckStartable(ctx context.Context, s *sqlconn.Session) error {
	set, err := in.ReadOptions(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", supervisor.ErrCannotStart, err)
	}
	file, err := FindProgram(in.cfg.BinDir, ServerProgram)
	if err != nil {
		return fmt.Errorf("%w: %w", supervisor.ErrCannotStart, err)
	}
	var program unix.Stat_t
	if err := unix.Stat(file, &program); err != nil {
		return fmt.Errorf("examine %s: %w", file, err)
	}
	c := &in.options
	stamp := fmt.Sprint(program.Ino, program.Mtim, set)
	c.validating.Lock()
	defer c.validating.Unlock()
	if stamp != c.validated {
		invalid, err := in.validateOptions(ctx, set)
		if err != nil {
			return fmt.Errorf("validate the option files: %w", err)
		}
		c.validated = stamp
		c.invalid = invalid
	}
	// Without its data directory the server does not load plugins that INSTALL PLUGIN has added, nor know their options.
	if option := c.invalid.unknown; option != "" {
		found, err := s.QueryRow(ctx, "select count(*) as n from mysql.plugin where locate(lower(name), ?) > 0", option)
		if err != nil {
			return fmt.Errorf("the option %s is a plugin's or misspelled, and %w: %w", option, ErrPluginsUnknown, err)
		}
		if found["n"] != "0" {
			return nil
		}
	}
	if c.invalid.text != "" {
		return fmt.Errorf("%w: %s", supervisor.ErrCannotStart, c.invalid.text)
	}
	return nil
}

// validateOptions has the server parse its options and exit.
func (in *Instance) validateOptions(ctx context.Context, set map[string]string) (optionProblem, error) {
	v, err := in.ProgramVersion(ctx, ServerProgram)
	if err != nil {
		return optionProblem{}, err
	}
	if refusal := in.CheckSupported(v, set); refusal != nil {
		return optionProblem{text: refusal.Error()}, nil //nolint:nilerr // The check has worked, and this is its result.
	}
	args := append(in.OptionArgs(), in.ExtraArgs(set)...)
	// Another data directory keeps it away from the running server's files, and from being taken for that server.
	args = append(args, "--datadir=/", "--skip-log-bin", "--skip-log-error", "--help", "--verbose")
	cmd, err := in.Command(ctx, ServerProgram, args...)
	if err != nil {
		return optionProblem{}, err
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err = cmd.Run()
	if err == nil || !hasFinished(ctx, cmd) {
		return optionProblem{}, err
	}
	return optionProblem{text: cmp.Or(ErrorLines(stderr.String()), err.Error()),
		unknown: unknownOption(stderr.String())}, nil
}

// unknownOption returns the option that the server's output calls unknown.
func unknownOption(output string) string {
	for _, mark := range []string{"unknown variable '", "unknown option '--"} {
		if _, rest, found := strings.Cut(output, mark); found {
			return conf.CanonicalName(rest[:max(0, strings.IndexAny(rest, "='"))])
		}
	}
	return ""
}

// RestartReason returns why a running server needs a restart to join a pair, or "" if it does not.
func (in *Instance) RestartReason(ctx context.Context, s *sqlconn.Session) (string, error) {
	found, err := s.QueryRow(ctx, `select @@global.log_bin as log_bin, @@global.log_slave_updates as log_slave_updates,
		@@global.port as port, @@global.bind_address as bound, @@global.skip_networking as offline,
		version() as version /*M!120301 , @@global.binlog_storage_engine as binlog_engine */`)
	if err != nil {
		return "", err
	}
	_, err = in.CheckVersion(found["version"])
	switch {
	case err != nil:
		return "", err
	case found["log_bin"] != "1":
		return "it writes no binary log (log_bin)", nil
	case found["binlog_engine"] != "":
		return "it keeps its binlog in a storage engine (binlog_storage_engine)", nil
	case found["log_slave_updates"] != "1":
		return "it does not log replicated transactions (log_slave_updates)", nil
	case found["offline"] == "1":
		return "it accepts no TCP connections (skip_networking)", nil
	case !conf.ListensOn(ctx, in.cfg, found["bound"]):
		return "its bind_address is " + found["bound"] + ", but listen is " + in.cfg.Listen, nil
	case found["port"] != conf.Port(in.cfg):
		return "its port is " + found["port"] + ", but listen is " + in.cfg.Listen, nil
	}
	if needed, err := in.needsRestartForTLS(ctx, s); err != nil || !needed {
		return "", err
	}
	return NoCertificate, nil
}

// NoCertificate is the reason for a restart that only turns TLS on.
const NoCertificate = "it has no certificate with which to encrypt replication (ssl_cert)"
