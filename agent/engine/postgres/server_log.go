//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// exitCause reads from the server log why run r exited. It waits a moment for the logging collector.
func (e *Engine) exitCause(ctx context.Context, r *postmaster.Run) *postmaster.StartFailed {
	text, err := postmaster.ReadFrom(e.cfg.LogFile, r.LogFrom)
	if err != nil {
		return &postmaster.StartFailed{Cause: fmt.Sprintf("its log cannot be read: %v", err)}
	}
	if begin := strings.LastIndex(text, postmaster.StartingLine); !r.Own && begin >= 0 {
		text = text[begin:] // The file also has the output of earlier runs.
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	cause := postmaster.CauseOf(lines)
	// The logging collector has taken over, and may still write after the postmaster's exit. It may not even have
	// named its file yet.
	hasCollector := filesys.Exists(e.inst.Path("current_logfiles")) || strings.Contains(text, "logging collector")
	for end := clock.Now().Add(postmaster.LateLogTimeout); cause == "" && hasCollector; {
		if later, err := e.readCollectorLog(); err == nil {
			lines = strings.Split(strings.TrimSpace(text+later), "\n")
			cause = postmaster.CauseOf(lines)
		}
		if clock.Now().After(end) || postmaster.Pause(ctx) != nil {
			break
		}
	}
	if cause == "" { // The log may be in another language.
		cause = fmt.Sprintf("see %s, which ends with: %s", e.cfg.LogFile, joinLastLines(strings.Join(lines, "\n")))
	}
	return &postmaster.StartFailed{Cause: cause}
}

// joinLastLines returns as much of a log's end as fits into an error.
func joinLastLines(log string) string {
	const maxBytes, maxLines = 1500, 6
	lines := strings.Split(strings.TrimSpace(log[max(0, len(log)-maxBytes):]), "\n")
	return strings.Join(lines[max(0, len(lines)-maxLines):], "; ")
}

// readCollectorLog returns the logging collector's output since the last start.
func (e *Engine) readCollectorLog() (string, error) {
	current, err := os.ReadFile(e.inst.Path("current_logfiles"))
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(current)) {
		kind, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if kind != "stderr" {
			continue
		}
		if !filepath.IsAbs(name) {
			name = e.inst.Path(name)
		}
		text, err := postmaster.ReadFrom(name, 0)
		return text[max(0, strings.LastIndex(text, postmaster.StartingLine)):], err // That line may be translated.
	}
	return "", errors.New("no plain-text server log")
}

// diagnosticSettings returns what the configuration lacks for exitCause to explain a failed start: a plain-text log.
// The setting only adds output, because it stays in effect if the start succeeds. run.conf must exist.
func (e *Engine) diagnosticSettings(ctx context.Context) []pgconf.Setting {
	text, err := e.inst.Output(ctx, "postgres", append([]string{"-C", "log_destination"}, e.serverArgs(nil)...)...)
	destinations := strings.ToLower(strings.TrimSpace(text))
	if err != nil || strings.Contains(destinations, "stderr") {
		return nil // The server reports an invalid configuration on its standard error.
	}
	return []pgconf.Setting{{Name: "log_destination", Value: strings.Trim("stderr,"+destinations, ",")}}
}
