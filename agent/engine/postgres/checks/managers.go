//go:build linux

package checks

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// manager describes one product.
type manager struct {
	name string
	stop string // how to take it out of service
	// units is a pattern for the names of its systemd units.
	units string
	// hasTraces reports whether it has ever managed the instance.
	hasTraces func(*instance.Instance) bool
	// identify reports whether a process is its daemon, and for which data directory; "" if that is unknown.
	identify func(command) (dataDir string, is bool)
}

const (
	// patroniFile is Patroni's copy of the cluster's dynamic configuration, in the data directory.
	patroniFile = "patroni.dynamic.json"
	stopPatroni = "run patronictl pause --wait, then stop and disable Patroni on every member"
)

func listManagers() []manager {
	return []manager{{
		name: "Patroni", units: "patroni*", identify: identifyPatroni, stop: stopPatroni,
		hasTraces: func(in *instance.Instance) bool { return filesys.Exists(in.Path(patroniFile)) },
	}, {
		name: "repmgr", units: "repmgr*", identify: identifyRepmgr,
		stop: "stop and disable repmgrd on every node, the standbys first",
		hasTraces: func(in *instance.Instance) bool {
			return strings.Contains(in.ConfiguredSettings()["shared_preload_libraries"], "repmgr")
		},
	}, {
		name: "pg_auto_failover", units: "pgautofailover*", identify: identifyAutoFailover,
		stop: "stop and disable pg_autoctl on every node, the standbys first; that also stops PostgreSQL",
		hasTraces: func(in *instance.Instance) bool {
			return filesys.Exists(filepath.Join(filepath.Dir(in.AdminFile()), "postgresql-auto-failover.conf"))
		},
	}}
}

// ManagerConflict is a reason to leave an instance alone.
type ManagerConflict struct{ Text, Remedy string }

// Err returns the conflict as an error, or nil for a nil conflict.
func (c *ManagerConflict) Err() error {
	if c == nil {
		return nil
	}
	return fmt.Errorf("%s; %s", c.Text, c.Remedy)
}

// Warnings returns the conflict as a warning, or nothing for a nil conflict.
func (c *ManagerConflict) Warnings() []engine.Warning {
	if c == nil {
		return nil
	}
	return []engine.Warning{warning.OtherManager.With(c.Text, c.Remedy)}
}

// FindManagerConflict returns nil unless another manager controls the instance. A daemon whose data directory is
// unknown counts if the instance has its traces.
func FindManagerConflict(in *instance.Instance) *ManagerConflict {
	commands, err := listCommands(in.User.UID)
	if err != nil {
		return &ManagerConflict{Text: "cannot search for other failover managers: " + err.Error(), Remedy: "check /proc"}
	}
	for _, m := range listManagers() {
		for _, c := range commands {
			dir, is := m.identify(c)
			if is && ((dir == "" && m.hasTraces(in)) || (dir != "" && c.isSamePath(dir, in.Cfg.DataDir))) {
				return &ManagerConflict{Text: fmt.Sprintf("%s (process %d) manages %s", m.name, c.pid, in.Cfg.DataDir),
					Remedy: m.stop}
			}
		}
	}
	if !in.HasGate() && isPatroniUnpaused(in) {
		return &ManagerConflict{
			Text:   "Patroni was not paused when it last managed " + in.Cfg.DataDir + ", so another member may take over",
			Remedy: "start it, " + stopPatroni + "; if it is gone from all of them, delete " + in.Path(patroniFile),
		}
	}
	return nil
}

// CheckTakeover fails if the agent would take the instance from another manager. It does not apply once the agent has
// the instance, so that a daemon that is started by mistake cannot prevent a failover.
func CheckTakeover(in *instance.Instance) error {
	if in.HasGate() {
		return nil
	}
	return FindManagerConflict(in).Err()
}

func isPatroniUnpaused(in *instance.Instance) bool {
	if !filesys.Exists(in.Path(patroniFile)) {
		return false
	}
	var saved struct{ Pause bool }
	return json.Unmarshal(readFile(in.Path(patroniFile)), &saved) != nil || !saved.Pause
}

// FormerManager is a manager that has left traces in an instance.
type FormerManager struct {
	Name string
	// Units are its systemd units that start at boot. They may be for other instances.
	Units []string
}

// ListFormerManagers returns the managers that have managed the instance. It is cheap, because it lists no processes.
func ListFormerManagers(in *instance.Instance) []FormerManager {
	var found []FormerManager
	for _, m := range listManagers() {
		if !m.hasTraces(in) {
			continue
		}
		units, _ := filepath.Glob("/etc/systemd/system/*.wants/" + m.units + ".service") // The pattern is valid.
		for i, path := range units {
			units[i] = filepath.Base(path)
		}
		found = append(found, FormerManager{Name: m.name, Units: units})
	}
	return found
}

// DropPatroniStandbyNames removes synchronous_standby_names from a postgresql.conf that Patroni has written. No standby
// of a pair uses those names, so commits would hang once the agent's value is gone.
func DropPatroniStandbyNames(in *instance.Instance) error {
	text, err := os.ReadFile(in.AdminFile())
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	kept := pgconf.WithoutSetting(string(text), "synchronous_standby_names")
	if kept == string(text) || !strings.Contains(kept, "overwritten by Patroni") {
		return nil
	}
	return dbuser.Rewrite(in.AdminFile(), []byte(kept), in.User)
}
