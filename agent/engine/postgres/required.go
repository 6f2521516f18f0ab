//go:build linux

package postgres

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/copies"
)

// requiredSettings are those of which a copy needs at least what its primary had when it wrote the log: with less it
// does not start, or stops replaying and cannot be promoted. pg_control knows them under names of its own.
func requiredSettings() [requiredCount]requiredSetting {
	return [requiredCount]requiredSetting{
		{"max_connections", "max_connections setting", "100"},
		{"max_worker_processes", "max_worker_processes setting", "8"},
		{"max_wal_senders", "max_wal_senders setting", "10"},
		{"max_prepared_transactions", "max_prepared_xacts setting", "0"},
		{"max_locks_per_transaction", "max_locks_per_xact setting", "64"},
	}
}

const requiredCount = 5

// requiredSetting has its name in pg_controldata's output too, and the value that it has where no file sets it.
type requiredSetting struct{ name, label, unset string }

// raisedSettings are the required settings of which this host's configuration has less than its data need, as they
// must be for the next start.
func (e *Engine) raisedSettings(ctx context.Context) ([]setting, error) {
	c, err := e.readControl(ctx, e.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	configured := e.configured()
	var raised []setting
	for i, s := range requiredSettings() {
		own, ok := configured[s.name]
		if !ok {
			own = s.unset
		}
		if n := wholeNumber(own); n < 0 || n >= c.required[i] {
			continue // What is no number keeps the server from starting, and it says so better.
		}
		raised = append(raised, setting{s.name, strconv.Itoa(c.required[i])})
	}
	return raised, nil
}

// configured is what this host's files and the agent's "settings" say, by name. The files are read here, because
// PostgreSQL tells one value for each program that is run, and on a busy host that takes longer than the start.
func (e *Engine) configured() map[string]string {
	found := said(e.adminFile(), e.path(autoConf))
	for name, value := range e.cfg.Settings {
		found[strings.ToLower(name)] = value
	}
	return found
}

// said is what configuration files say, with all that they include, by name; the last word counts.
func said(files ...string) map[string]string {
	found := map[string]string{}
	for _, file := range files {
		readConfig(file, found, 0)
	}
	return found
}

// readConfig adds what a configuration file says, with all that it includes. What it cannot read is left out: the
// server says what is wrong with it.
func readConfig(name string, found map[string]string, depth int) {
	const deepest = 10 // PostgreSQL's own limit.
	text, err := os.ReadFile(name)
	if err != nil || depth > deepest || strings.HasSuffix(name, "/"+restFile) {
		return // The agent's own is not this host's.
	}
	for line := range strings.Lines(string(text)) {
		key, value := configLine(line)
		path := value
		if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(name), path)
		}
		switch key {
		case "":
		case "include", "include_if_exists":
			readConfig(path, found, depth+1)
		case "include_dir":
			files, _ := filepath.Glob(copies.GlobEscape(path) + "/*.conf") // Sorted, as PostgreSQL reads them.
			for _, file := range files {
				if !strings.HasPrefix(filepath.Base(file), ".") {
					readConfig(file, found, depth+1)
				}
			}
		default:
			found[key] = value
		}
	}
}

// tooLow names the required settings of which a running copy has less than its log asks for, "" if none. Such a copy
// replays no further, and ends when it is told to go on or to become the primary; a new start by the agent raises them.
func (e *Engine) tooLow(ctx context.Context, ask asker) (string, error) {
	c, err := e.readControl(ctx, e.cfg.DataDir)
	if err != nil {
		return "", err
	}
	var found []string
	for i, s := range requiredSettings() {
		rows, err := ask(ctx, `select setting, coalesce(sourcefile, '') from pg_settings where name = $1`, s.name)
		if err != nil {
			return "", err
		}
		has, err := strconv.Atoi(rows[0].text(0))
		if err != nil {
			return "", fmt.Errorf("read %s: %w", s.name, err)
		}
		if has >= c.required[i] {
			continue
		}
		where := rows[0].text(1)
		if where == "" {
			where = e.adminFile()
		}
		found = append(found, fmt.Sprintf("%s is %d here and %d at the primary; set it to %d in %s",
			s.name, has, c.required[i], c.required[i], where))
	}
	return strings.Join(found, "; "), nil
}

// wholeNumber reads a setting's number, -1 if it is none.
func wholeNumber(text string) int {
	n, err := strconv.ParseInt(text, 0, 32)
	if err != nil {
		return -1
	}
	return int(n)
}
