package lab

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// AddEngineConfig adds YAML keys to the engine's section of the agent's configuration, until the next Configure. The
// fleet must have no gates, virtual address or PgBouncer. It takes effect at the agent's next start.
func (h *Host) AddEngineConfig(yaml string) error {
	const indent = "      "
	return appendLines(h.config, []string{indent + strings.ReplaceAll(yaml, "\n", "\n"+indent)})
}

// AddInstance gives the host's agent one more empty database, until the next Configure. The result stands for that
// database in a [Pair] that runs clients; only h can be started or killed. It needs a fleet on loopback.
func (h *Host) AddInstance(name string) (*Host, error) {
	db := &Host{Name: h.Name, dir: filepath.Join(h.dir, name), fleet: h.fleet}
	err := errors.Join(os.Mkdir(db.dir, 0o755), db.assignAddresses())
	if err == nil {
		db.engine, err = newKit(h.fleet.opts.Engine, db)
	}
	if err != nil {
		return nil, err
	}
	return db, h.AddAgentConfig("  - name: " + name + "\n" + db.engine.configSection())
}

// AddAgentConfig appends YAML to the agent's configuration, which ends with its instances, until the next Configure.
func (h *Host) AddAgentConfig(yaml string) error { return appendLines(h.config, []string{yaml}) }
