//go:build linux

package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Environment returns the environment for the server and its tools. It skips an unreadable source, because a
// missing variable is better than no server. EnvironmentWarnings reports it.
func (in *Instance) Environment() []string {
	layers, _ := in.environmentLayers()
	return in.User.EnvironmentWith(layers...)
}

// environmentLayers returns the sources of variables, the weakest first, and an error for those that are unreadable.
func (in *Instance) environmentLayers() ([]map[string]string, error) {
	adopted, errAdopted := dbuser.LoadEnvironment(in.StateFile(agentfile.Environment))
	// pg_ctl sets the first for one start. The others would take precedence over what the agent tells libpq.
	for _, name := range []string{"PG_GRANDPARENT_PID", "PGPASSWORD", "PGHOSTADDR", "PGSERVICE"} {
		delete(adopted, name)
	}
	file, errFile := in.readEnvironmentFile()
	layers := []map[string]string{adopted, file, in.Cfg.Environment, {"PGDATA": in.Cfg.DataDir}}
	return layers, errors.Join(errAdopted, errFile)
}

// EnvironmentWarnings reports unreadable sources of environment variables.
func (in *Instance) EnvironmentWarnings(context.Context, *postmaster.Run, sqlconn.QueryFunc) []engine.Warning {
	if _, err := in.environmentLayers(); err != nil {
		return []engine.Warning{warning.EnvironmentUnreadable.With(
			"the server's next start will lack environment variables: "+err.Error(), "correct the file")}
	}
	return nil
}

// SaveEnvironment records the environment of a server that is not managed yet, or that an earlier release
// adopted. A later manual start does not overwrite it with an operator's shell variables.
func (in *Instance) SaveEnvironment(r *postmaster.Run) {
	file := in.StateFile(agentfile.Environment)
	if file == "" || r.Managed || (in.HasGate() && (!r.Adopted.Load() || filesys.Exists(file))) {
		return
	}
	if err := dbuser.SaveEnvironment(file, r.PID); err != nil {
		in.Log.Warn("the agent's next start of the server will lack its environment variables", slog.Any("error", err))
	}
}

// readEnvironmentFile reads the file that Debian's pg_ctlcluster reads. It does so as the server's user, who could
// otherwise obtain root's files through a link.
func (in *Instance) readEnvironmentFile() (map[string]string, error) {
	name := filepath.Join(filepath.Dir(in.AdminFile()), "environment")
	var text []byte
	err := in.User.Do(func() (err error) {
		text, err = os.ReadFile(name)
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the server's environment: %w", err)
	}
	vars, err := parseEnvironment(string(text))
	if err != nil {
		err = fmt.Errorf("read %s: %w", name, err)
	}
	return vars, err
}

var (
	environmentLine = regexp.MustCompile(`^([A-Za-z_]\w*)(?:\s*=\s*|\s+)` +
		`(?:'((?:[^'\\\x00]|''|\\[^\x00])*)'|([^\s'#\x00]+))\s*(?:#.*)?$`)
	escapedInValue = regexp.MustCompile(`\\(.)|'(')`)
)

// parseEnvironment reads lines of the form NAME = 'value'. It returns the valid ones also if others are not.
func parseEnvironment(text string) (map[string]string, error) {
	vars := map[string]string{}
	var wrong []error
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if m := environmentLine.FindStringSubmatch(line); m != nil {
			vars[m[1]] = escapedInValue.ReplaceAllString(m[2], "$1$2") + m[3]
		} else if line != "" && line[0] != '#' {
			wrong = append(wrong, fmt.Errorf("line %d is not of the form NAME = 'value'", i+1))
		}
	}
	return vars, errors.Join(wrong...)
}
