//go:build linux

package walreport

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Messages of the server.
const (
	canceledMessage   = "canceling wait for synchronous replication due to user request"
	terminatedMessage = "canceling the wait for synchronous replication and terminating connection"
	shutdownMessage   = "received fast shutdown request"
)

var errTruncated = errors.New("the server log was truncated or replaced")

// fingerprintSize is how many bytes before a cursor identify its file.
const fingerprintSize = 128

// cursor is the position up to which a log was read.
type cursor struct {
	Path        string `json:"path"`
	Offset      int64  `json:"offset"`
	Fingerprint uint32 `json:"fingerprint"`
	// Stopping is set after a fast shutdown, which terminates all sessions at once and acknowledges nothing.
	Stopping bool `json:"stopping,omitempty"`
}

// collectorLog returns the file that the logging collector writes, or "". All its formats contain the messages.
func collectorLog(dataDir string) string {
	text, _ := os.ReadFile(filepath.Join(dataDir, "current_logfiles")) // It exists only with a collector.
	line, _, _ := strings.Cut(string(text), "\n")
	_, name, _ := strings.Cut(line, " ")
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(dataDir, name)
}

// findLog returns where a running server logs, or "" if it has exited.
func findLog(dataDir string, pid int) string {
	stderr, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/2", pid))
	return cmp.Or(collectorLog(dataDir), stderr)
}

// CheckCancelLog returns an error if a running server's log cannot be read.
func CheckCancelLog(dataDir string, pid int) error { return new(cursor).seekEnd(findLog(dataDir, pid)) }

// openLog opens a log and returns its size.
func openLog(path string) (*os.File, int64, error) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil, 0, fmt.Errorf("the server logs to %q, which is not a readable file", path)
	}
	var disk unix.Statfs_t
	if unix.Statfs(path, &disk) == nil && disk.Blocks > 0 && disk.Bavail == 0 {
		return nil, 0, fmt.Errorf("the disk of %s is full", path)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	return f, info.Size(), err
}

func fingerprint(f *os.File, offset int64) uint32 {
	text := make([]byte, min(offset, fingerprintSize))
	n, _ := f.ReadAt(text, offset-int64(len(text))) // A short read gives another fingerprint.
	return crc32.ChecksumIEEE(text[:n])
}

// seekEnd moves the cursor to the end of a log.
func (c *cursor) seekEnd(path string) error {
	*c = cursor{Path: path}
	f, size, err := openLog(path)
	if err != nil {
		return err
	}
	defer f.Close()
	c.Offset, c.Fingerprint = size, fingerprint(f, size)
	return nil
}

// read advances the cursor over all complete lines, and counts the canceled waits in them.
func (c *cursor) read(known *translations) (count int64, err error) {
	f, size, err := openLog(c.Path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if fingerprint(f, c.Offset) != c.Fingerprint {
		return 0, errTruncated
	}
	if size == c.Offset {
		return 0, nil
	}
	defer func() { c.Fingerprint = fingerprint(f, c.Offset) }()
	lines := bufio.NewReaderSize(io.NewSectionReader(f, c.Offset, size-c.Offset), 32<<10)
	for {
		line, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF):
			return count, nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull): // The message is at the start of a long line.
			return count, err
		case known.contains(line, canceledMessage), !c.Stopping && known.contains(line, terminatedMessage):
			count++
		case known.contains(line, shutdownMessage):
			c.Stopping = true
		}
		c.Offset += int64(len(line))
	}
}

// settingsSQL lists the values that clients' sessions may have. The agent's own sessions override lc_messages.
const settingsSQL = `select 'lc_messages', (select setting from pg_show_all_file_settings()
	where lower(name) = 'lc_messages' order by seqno desc limit 1)
union all select name, current_setting(name) from unnest(array['log_min_messages', 'log_destination']) name
union all select lower(split_part(c, '=', 1)), split_part(c, '=', 2) from pg_db_role_setting, unnest(setconfig) c`

// FindCancelSuppression names a setting that keeps canceled waits from being found in a server's log, or returns "".
func FindCancelSuppression(ctx context.Context, ask sqlconn.QueryFunc, pid int) (string, error) {
	rows, err := ask(ctx, settingsSQL)
	for _, row := range rows {
		name := row.Text(0)
		value := row.Text(1)
		if name == "lc_messages" && value == "" {
			env, err := dbuser.ProcessEnvironment(pid)
			if err != nil {
				return "", err
			}
			value = cmp.Or(env["LC_ALL"], env["LC_MESSAGES"], env["LANG"], "C")
		}
		if suppresses(name, strings.ToLower(value)) {
			return fmt.Sprintf("%s is '%s'", name, value), nil
		}
	}
	return "", err
}

func suppresses(name, value string) bool {
	switch name {
	case "lc_messages":
		language, _, _ := strings.Cut(strings.ReplaceAll(value, ".", "_"), "_")
		return !slices.Contains([]string{"c", "posix", "en"}, language)
	case "log_min_messages":
		return slices.Contains([]string{"error", "log", "fatal", "panic"}, findBackendLevel(value))
	case "log_destination":
		return strings.Trim(strings.ReplaceAll(value, "syslog", ""), `, "`) == ""
	}
	return false
}

// findBackendLevel returns the level of log_min_messages that applies to clients' sessions. From PostgreSQL 19 on, the
// value is a list of levels by process type, with one for all other types: "warning, backend:error".
func findBackendLevel(value string) string {
	var general string
	for item := range strings.SplitSeq(value, ",") {
		process, level, specific := strings.Cut(strings.Trim(item, ` "`), ":")
		if !specific {
			general = process
		} else if process == "backend" {
			return level
		}
	}
	return general
}
