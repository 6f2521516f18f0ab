//go:build linux

package postmaster

import (
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// StartFailed describes a server that has exited, in the words of its log. It explains, and decides nothing.
type StartFailed struct {
	Cause string // the cause from the server log, with its hint
}

func (f *StartFailed) Error() string { return f.Cause }

// LogTail is how much of a log is read to find out why a start failed.
const LogTail = 64 << 10

// LateLogTimeout is how long the logging collector may keep writing after the server exits.
const LateLogTimeout = time.Second

// StartingLine is in the first line that a server logs.
const StartingLine = "starting PostgreSQL"

// ReadFrom reads a file from an offset on, but not more than its last LogTail bytes.
func ReadFrom(name string, from int64) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if from > info.Size() { // It was rotated.
		from = 0
	}
	from = max(from, info.Size()-LogTail)
	text, err := io.ReadAll(io.NewSectionReader(f, from, LogTail))
	return string(text), err
}

// CauseOf returns the message that explains a server's exit, with its detail and hint.
func CauseOf(lines []string) string {
	for i, line := range slices.Backward(lines) {
		reported := MessageText(line, "PANIC", "FATAL")
		if reported == "" || isSessionError(reported) {
			continue
		}
		// These messages only summarize errors that were logged before them.
		if before := i - 1; strings.Contains(reported, "contains errors") ||
			strings.Contains(reported, "could not create any") {
			for before > 0 && MessageText(lines[before], "LOG") == "" {
				before--
			}
			if before >= 0 {
				if reason := MessageText(lines[before], "LOG"); reason != "" {
					return withHints(reason, lines[before+1:]) + "; " + reported
				}
			}
		}
		return withHints(reported, lines[i+1:])
	}
	return ""
}

// withHints adds the lines that belong to a message.
func withHints(reported string, after []string) string {
	for _, line := range after {
		more := MessageText(line, "DETAIL", "HINT", "CONTEXT")
		if more == "" {
			break
		}
		reported += "; " + more
	}
	return reported
}

// MessageText returns a line of the log without its prefix, if it is of one of these severities.
func MessageText(line string, severities ...string) string {
	for _, severity := range severities {
		if i := strings.Index(line, severity+":  "); i >= 0 {
			return strings.TrimSpace(line[i+len(severity)+1:])
		}
	}
	return ""
}

// isSessionError reports whether a fatal message ended a client's or a receiver's connection, and not the server.
func isSessionError(reported string) bool {
	return slices.ContainsFunc([]string{
		"the database system is ", "no pg_hba.conf entry", "pg_hba.conf rejects", "authentication failed",
		"terminating ", "could not connect to the primary", "could not receive data from WAL stream",
		"could not start WAL streaming", "canceling authentication", "connection to client lost", `role "`, `database "`,
		"remaining connection slots", "too many clients", "too many connections",
	}, func(part string) bool { return strings.Contains(reported, part) })
}

// FindStderr returns the regular file to which a running server's standard error was directed, or "". With the logging
// collector, only that process still has the file open.
func FindStderr(dataDir string) string {
	found, _ := ServerProcesses(dataDir)
	for _, p := range found.All() {
		link := "/proc/" + strconv.Itoa(p.PID) + "/fd/2"
		name, _ := os.Readlink(link)
		opened, errLink := os.Lstat(link) // Its mode shows whether the server may write to the file.
		if info, err := os.Stat(name); err == nil && errLink == nil && info.Mode().IsRegular() && opened.Mode()&0o200 != 0 {
			return name
		}
	}
	return ""
}
