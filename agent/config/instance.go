package config

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/engine/registry"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/routing/pooler"
)

// Values of Instance.Engine.
const (
	EnginePostgres  = registry.Postgres
	EngineMariaDB   = registry.MariaDB
	EngineMirroring = registry.Mirroring
	EngineGroup     = registry.Group
	EngineRescue    = registry.Rescue
	EngineDemo      = registry.Demo
)

// Instance is one database instance on this host. Only its engine's section is used. The three SQL Server engines share
// the sqlserver section.
type Instance struct {
	Name      string           `yaml:"name"`
	Engine    string           `yaml:"engine"`
	Gate      Gate             `yaml:"gate"`
	VIP       VIP              `yaml:"vip"`
	PgBouncer pooler.Config    `yaml:"pgbouncer"`
	Postgres  postgres.Config  `yaml:"postgres"`
	MariaDB   mariadb.Config   `yaml:"mariadb"`
	SQLServer sqlserver.Config `yaml:"sqlserver"`
	Demo      demo.Config      `yaml:"demo"`

	// AcceptedDifferences names the settings, plugins and files that may differ from the partner's. A * is any text.
	AcceptedDifferences []string `yaml:"accepted_differences"`
}

func (i *Instance) engineSections() registry.Sections {
	return registry.Sections{Postgres: &i.Postgres, MariaDB: &i.MariaDB, SQLServer: &i.SQLServer, Demo: &i.Demo}
}

// Spec returns the registry entry of the instance's engine, bound to a copy of its configuration. It is zero for an
// unknown engine.
func (i Instance) Spec() registry.Spec { return registry.Lookup(i.Engine, i.engineSections()) }

// UnmarshalYAML fills in the engines' defaults before the file's own values.
func (i *Instance) UnmarshalYAML(decode func(any) error) error {
	type plain Instance
	v := Instance{Gate: DefaultGate(), PgBouncer: pooler.Default()}
	for _, spec := range registry.All(v.engineSections()) {
		spec.SetDefaults()
	}
	if err := decode((*plain)(&v)); err != nil {
		return err
	}
	*i = v
	return nil
}

// MarshalYAML prints only the section of the engine in use.
func (i Instance) MarshalYAML() (any, error) {
	section := map[string]any{}
	if spec := i.Spec(); spec.Name != "" {
		section[spec.Section] = spec.Config
	}
	return struct {
		Name                string         `yaml:"name"`
		Engine              string         `yaml:"engine"`
		Gate                Gate           `yaml:"gate"`
		VIP                 VIP            `yaml:"vip"`
		PgBouncer           pooler.Config  `yaml:"pgbouncer"`
		AcceptedDifferences []string       `yaml:"accepted_differences"`
		Section             map[string]any `yaml:",inline"`
	}{i.Name, i.Engine, i.Gate, i.VIP, i.PgBouncer, i.AcceptedDifferences, section}, nil
}

func (i Instance) validate() error {
	spec := i.Spec()
	if len(i.PgBouncer.Consoles) > 0 && !spec.PgBouncer {
		return fmt.Errorf("pgbouncer works with engine %s only, not %s", EnginePostgres, i.Engine)
	}
	if err := i.PgBouncer.Validate(); err != nil {
		return fmt.Errorf("pgbouncer: %w", err)
	}
	for _, name := range i.AcceptedDifferences {
		if name == "" || strings.ContainsAny(name, " ,=") {
			return fmt.Errorf("accepted_differences: %q must be one name, such as timezone, or a pattern, such as log_*", name)
		}
	}
	var err error
	if spec.Name == "" {
		err = fmt.Errorf("engine (%q) must be one of %s", i.Engine, strings.Join(registry.Names(), ", "))
	}
	for _, other := range registry.All(i.engineSections()) {
		if other.Section == other.Name && other.Listen != "" && spec.Listen == "" {
			return errors.Join(err,
				fmt.Errorf("the section is called %s, and the engine %s: both must have the same name", other.Section, i.Engine))
		}
	}
	if err != nil {
		return err
	}
	return spec.Validate()
}

// checkConflicts fails if the instance cannot share this host with one of the others.
func (i Instance) checkConflicts(others []Instance) error {
	check := i.Spec().CheckConflict
	if check == nil {
		return nil
	}
	for _, other := range others {
		if err := check(other.Spec(), other.Name); err != nil {
			return err
		}
	}
	return nil
}

// Open returns the engine that manages an instance.
func (c Config) Open(i Instance, log *slog.Logger) (engine.Engine, error) {
	spec := i.Spec()
	if spec.Name == "" {
		return nil, fmt.Errorf("unknown engine %q", i.Engine)
	}
	return spec.Open(filepath.Join(c.StateDir, i.Name), log.With("instance", i.Name, "engine", i.Engine))
}

// Examiner returns the instance's doctor checks, or nil if its engine has none. They do not read the state directory.
func (i Instance) Examiner() (engine.Examiner, error) {
	if spec := i.Spec(); spec.NewExaminer != nil {
		return spec.NewExaminer("", i.Gate.Exclusive)
	}
	return nil, nil
}

// Listen returns the address on which the database accepts clients.
func (i Instance) Listen() string {
	if spec := i.Spec(); spec.Open != nil {
		return spec.Listen
	}
	return i.Demo.Listen // as in release 0.2.0, for an instance that names no known engine
}

// Watched reports whether the agent only monitors the instance. The fence must then leave its port alone.
func (i Instance) Watched() bool { return i.Spec().WatchOnly }

// DiscoverAlsoIn returns the databases on this host that setup can configure, in the registry's order. Once a database
// is found, errors from further engines are ignored, because their servers may belong to other software. dataDir,
// unless it is empty, is the absolute path of a data directory that may be outside the usual locations.
func DiscoverAlsoIn(dataDir string) ([]Instance, error) {
	var found []Instance
	for _, spec := range registry.All(new(Instance).engineSections()) {
		if spec.Setup == nil {
			continue
		}
		fills, err := spec.Setup.Find(dataDir)
		if err != nil && len(found) == 0 {
			return nil, err
		}
		for _, fill := range fills {
			i := Instance{Engine: spec.Name}
			fill(i.engineSections())
			found = append(found, i)
		}
	}
	return found, nil
}

// Examples returns the annotated example configurations, by the name of their engine section.
func Examples() map[string]string { return registry.Examples() }
