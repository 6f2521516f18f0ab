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
)

// optionCache keeps what MariaDB's programs have said about the option files until one of the files changes, so that
// neither the readiness checks nor a promotion has to start a program.
type optionCache struct {
	mu     sync.Mutex
	stamp  string
	readAt time.Time
	text   string
	err    error

	validating sync.Mutex
	validated  string // the stamp for which invalid is known
	invalid    error
}

// optionMaxAge bounds the cache's life, because the server may read files that optionStamp does not know.
const optionMaxAge = time.Minute

// optionStamp changes whenever an option file does, or a file that it includes.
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

// optionFiles is the option with which every program reads the administrator's settings.
func (e *Engine) optionFiles() []string {
	if e.cfg.ConfigFile == "" {
		return nil
	}
	return []string{"--defaults-file=" + e.cfg.ConfigFile}
}

// adminOptions are the settings in the option files, one in a line.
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
	}
	if cmd.ProcessState != nil && cmd.ProcessState.Exited() {
		c.stamp, c.readAt, c.text, c.err = stamp, now(), string(text), err
	}
	return string(text), err
}

// adminSettings are what the option files say.
func (e *Engine) adminSettings(ctx context.Context) (map[string]string, error) {
	text, err := e.adminOptions(ctx)
	return settingsOf(text), err
}

// checkStartable fails if the installed server would refuse to start with the option files as they are now.
func (e *Engine) checkStartable(ctx context.Context) error {
	set, err := e.adminSettings(ctx)
	if err != nil {
		return fmt.Errorf("the server could not start again: %w", err)
	}
	file, err := e.program(serverProgram)
	if err != nil {
		return fmt.Errorf("the server could not start again: %w", err)
	}
	var program unix.Stat_t
	if err := unix.Stat(file, &program); err != nil {
		return fmt.Errorf("examine %s: %w", file, err)
	}
	c, stamp := &e.options, fmt.Sprint(program.Ino, program.Mtim, set)
	c.validating.Lock()
	defer c.validating.Unlock()
	if stamp == c.validated {
		return c.invalid
	}
	invalid, err := e.validateOptions(ctx)
	if err != nil {
		return fmt.Errorf("validate the option files: %w", err)
	}
	c.validated, c.invalid = stamp, nil
	if invalid != "" {
		c.invalid = errors.New("the server could not start again: " + invalid)
	}
	return c.invalid
}

// validateOptions has the server parse its options and exit. It returns the server's objections.
func (e *Engine) validateOptions(ctx context.Context) (invalid string, err error) {
	v, err := e.programVersion(ctx, serverProgram)
	if err != nil {
		return "", err
	}
	if !v.fits() {
		return v.unfit().Error(), nil
	}
	args := e.optionFiles()
	for name, value := range e.cfg.Settings {
		args = append(args, setting{canonical(name), value}.arg())
	}
	// Another data directory keeps it away from the running server's files, and from being taken for that server.
	args = append(args, "--datadir=/", "--skip-log-bin", "--skip-log-error", "--help", "--verbose")
	cmd, err := e.tool(ctx, serverProgram, args...)
	if err != nil {
		return "", err
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err = cmd.Run()
	if err == nil || cmd.ProcessState == nil || ctx.Err() != nil {
		return "", err
	}
	// Without its data directory the server does not load plugins that INSTALL PLUGIN has added, nor know their options.
	if name := unknownOption(stderr.String()); name != "" && e.isPluginOption(ctx, name) {
		return "", nil
	}
	return cmp.Or(errorLines(stderr.String()), err.Error()), nil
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

// isPluginOption reports whether an option belongs to a plugin that the running server has installed.
func (e *Engine) isPluginOption(ctx context.Context, option string) bool {
	found, err := e.checking.one(ctx, "select count(*) as n from mysql.plugin where locate(lower(name), ?) > 0", option)
	return err == nil && found["n"] != "0"
}
