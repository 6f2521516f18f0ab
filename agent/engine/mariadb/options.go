//go:build linux

package mariadb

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
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/internal/emergency"
)

// optionCache caches the parsed and validated option files until one changes, so that neither the readiness checks nor
// a promotion has to start a program.
type optionCache struct {
	mu     sync.Mutex
	stamp  string
	readAt time.Time
	text   string
	err    error

	validating sync.Mutex
	validated  string // the stamp for which invalid is known
	invalid    objection
}

// objection is why the server rejects its options. The zero value is none.
type objection struct {
	text    string
	unknown string // the option that the server does not know, if that is why
}

// errPluginsUnknown means that an unknown option may be a plugin's, and no server could be asked.
var errPluginsUnknown = errors.New("the installed plugins could not be listed")

// optionMaxAge bounds the cache's life, because the server may read files that optionStamp does not know.
const optionMaxAge = time.Minute

// optionStamp returns a fingerprint of the option files and their includes.
func (e *Engine) optionStamp() string {
	queue := []string{e.cfg.ConfigFile}
	if e.cfg.ConfigFile == "" {
		queue = []string{"/etc/my.cnf", "/etc/mysql/my.cnf", filepath.Join(e.user.Home, ".my.cnf")}
	}
	var stamp strings.Builder
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		var file, dir unix.Stat_t
		_, _ = unix.Stat(name, &file), unix.Stat(filepath.Dir(name), &dir) // A missing one has the zero stamp.
		text, _ := os.ReadFile(name)                                       // So has an unreadable one.
		fmt.Fprintln(&stamp, name, file.Mode, file.Uid, file.Gid, dir.Mode, dir.Uid, dir.Gid, string(text))
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if dir, ok := strings.CutPrefix(line, "!includedir"); ok {
				found, _ := filepath.Glob(globEscape(strings.TrimSpace(dir)) + "/*.cnf") // The pattern is valid.
				queue = append(queue, found...)
			} else if file, ok := strings.CutPrefix(line, "!include"); ok {
				queue = append(queue, strings.TrimSpace(file))
			}
		}
	}
	return stamp.String()
}

// optionFiles returns the arguments that make a MariaDB program read the administrator's option file.
func (e *Engine) optionFiles() []string {
	if e.cfg.ConfigFile == "" {
		return nil
	}
	return []string{"--defaults-file=" + e.cfg.ConfigFile}
}

// adminOptions returns the server's options as my_print_defaults prints them, one per line.
func (e *Engine) adminOptions(ctx context.Context) (string, error) {
	c, stamp := &e.options, e.optionStamp()
	c.mu.Lock()
	defer c.mu.Unlock()
	if stamp == c.stamp && now().Sub(c.readAt) < optionMaxAge {
		return c.text, c.err
	}
	cmd, err := e.tool(ctx, optionsProgram, append(e.optionFiles(), "--mysqld")...)
	if err != nil {
		return "", err
	}
	text, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("read the server's option files: %w", toolError(err))
		// The program does not report why it cannot open a file.
		if _, cause := os.ReadFile(e.cfg.ConfigFile); cause != nil && e.cfg.ConfigFile != "" {
			err = fmt.Errorf("read the server's option files: %w", cause)
		}
	}
	if cmd.ProcessState != nil && cmd.ProcessState.Exited() {
		c.stamp, c.readAt, c.text, c.err = stamp, now(), string(text), err
	}
	return string(text), err
}

// adminSettings returns the settings in the option files, by name.
func (e *Engine) adminSettings(ctx context.Context) (map[string]string, error) {
	text, err := e.adminOptions(ctx)
	return settingsOf(text), err
}

// checkStartable fails if the installed server would refuse to start with the option files as they are now. The error
// wraps emergency.ErrCannotStart unless the check itself has failed.
func (e *Engine) checkStartable(ctx context.Context) error {
	set, err := e.adminSettings(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", emergency.ErrCannotStart, err)
	}
	file, err := e.program(serverProgram)
	if err != nil {
		return fmt.Errorf("%w: %w", emergency.ErrCannotStart, err)
	}
	var program unix.Stat_t
	if err := unix.Stat(file, &program); err != nil {
		return fmt.Errorf("examine %s: %w", file, err)
	}
	c, stamp := &e.options, fmt.Sprint(program.Ino, program.Mtim, set)
	c.validating.Lock()
	defer c.validating.Unlock()
	if stamp != c.validated {
		invalid, err := e.validateOptions(ctx)
		if err != nil {
			return fmt.Errorf("validate the option files: %w", err)
		}
		c.validated, c.invalid = stamp, invalid
	}
	// Without its data directory the server does not load plugins that INSTALL PLUGIN has added, nor know their options.
	if option := c.invalid.unknown; option != "" {
		found, err := e.checking.one(ctx, "select count(*) as n from mysql.plugin where locate(lower(name), ?) > 0", option)
		if err != nil {
			return fmt.Errorf("the option %s is a plugin's or misspelled, and %w: %w", option, errPluginsUnknown, err)
		}
		if found["n"] != "0" {
			return nil
		}
	}
	if c.invalid.text != "" {
		return fmt.Errorf("%w: %s", emergency.ErrCannotStart, c.invalid.text)
	}
	return nil
}

// validateOptions has the server parse its options and exit.
func (e *Engine) validateOptions(ctx context.Context) (objection, error) {
	v, err := e.programVersion(ctx, serverProgram)
	if err != nil {
		return objection{}, err
	}
	if !v.fits() {
		return objection{text: v.unfit().Error()}, nil
	}
	args := e.optionFiles()
	for name, value := range e.cfg.Settings {
		args = append(args, setting{canonical(name), value}.arg())
	}
	// Another data directory keeps it away from the running server's files, and from being taken for that server.
	args = append(args, "--datadir=/", "--skip-log-bin", "--skip-log-error", "--help", "--verbose")
	cmd, err := e.tool(ctx, serverProgram, args...)
	if err != nil {
		return objection{}, err
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err = cmd.Run()
	if err == nil || cmd.ProcessState == nil || !cmd.ProcessState.Exited() {
		return objection{}, err
	}
	return objection{text: cmp.Or(errorLines(stderr.String()), err.Error()), unknown: unknownOption(stderr.String())}, nil
}

// unknownOption returns the option that the server's output calls unknown.
func unknownOption(output string) string {
	for _, mark := range []string{"unknown variable '", "unknown option '--"} {
		if _, rest, found := strings.Cut(output, mark); found {
			return canonical(rest[:max(0, strings.IndexAny(rest, "='"))])
		}
	}
	return ""
}
