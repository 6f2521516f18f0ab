//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/internal/clock"
)

// exitCause reads from the server log why run r exited. It waits up to late for the logging collector.
func (e *Engine) exitCause(ctx context.Context, r *postmaster.Run, late time.Duration) *postmaster.StartFailed {
	text, err := postmaster.ReadFrom(e.cfg.LogFile, r.LogFrom)
	if err != nil {
		why := fmt.Sprintf("its log cannot be read: %v", err)
		return &postmaster.StartFailed{Cause: why, All: why}
	}
	if begin := strings.LastIndex(text, postmaster.StartingLine); !r.Own && begin >= 0 {
		text = text[begin:] // The file also has the output of earlier runs.
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	cause := postmaster.CauseOf(lines)
	// The logging collector has taken over, and may still write after the postmaster's exit.
	for end := clock.Now().Add(late); cause == "" && strings.Contains(text, "logging collector"); {
		if later, err := e.readCollectorLog(); err == nil {
			lines = strings.Split(strings.TrimSpace(text+later), "\n")
			cause = postmaster.CauseOf(lines)
		}
		if clock.Now().After(end) || postmaster.Pause(ctx) != nil {
			break
		}
	}
	if cause == "" {
		cause = "its log names no cause; see " + e.cfg.LogFile
	}
	return &postmaster.StartFailed{Cause: cause, All: strings.Join(lines[max(0, len(lines)-6):], "; "), Lines: lines}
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
		if begin := strings.LastIndex(text, postmaster.StartingLine); begin >= 0 {
			return text[begin:], err
		}
	}
	return "", errors.New("no plain-text server log")
}

// diagnosticSettings returns what the configuration lacks for exitCause to explain a failed start: a plain-text log
// with warnings. The settings only add output, because they stay in effect if the start succeeds. run.conf must exist.
func (e *Engine) diagnosticSettings(ctx context.Context) (more []pgconf.Setting) {
	configured := func(name string) (string, error) {
		text, err := e.inst.Output(ctx, "postgres", append([]string{"-C", name}, e.serverArgs(nil)...)...)
		return strings.ToLower(strings.TrimSpace(text)), err
	}
	destinations, errDestinations := configured("log_destination")
	level, errLevel := configured("log_min_messages")
	if errDestinations != nil || errLevel != nil {
		return nil // The server reports an invalid configuration on its standard error.
	}
	if !strings.Contains(destinations, "stderr") {
		more = append(more, pgconf.Setting{Name: "log_destination", Value: strings.Trim("stderr,"+destinations, ",")})
	}
	if slices.Contains([]string{"error", "log", "fatal", "panic"}, level) {
		more = append(more, pgconf.Setting{Name: "log_min_messages", Value: "warning"})
	}
	return more
}
