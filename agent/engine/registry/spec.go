// Package registry is the registry of database engines. Other code does not compare engine names; it reads a
// capability from the engine's [Spec].
//
// A new engine touches three files outside its own package:
//   - agent/engine/registry/registry.go: its name, its configuration section and its entry in [All]
//   - agent/config/instance.go: the YAML field for that section
//   - deploy/config/witness-agent-SECTION.yaml: its annotated example
//
// Only commands that exist for a single database, such as setup and conformance for SQL Server, import an engine
// directly.
package registry

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// Spec describes an engine, bound to one instance's configuration.
type Spec struct {
	Name    string // value of the engine key
	Section string // YAML key of its configuration
	Config  any    // that section as it is printed, with secrets hidden
	Example string // annotated configuration file; "" if there is none

	Listen    string // host:port for clients
	Advertise string // host:port for the partner; "" means Listen
	DataDir   string // "" unless the engine has a Setup

	ListenHosts []string // further names or addresses that have the port of Listen

	Capabilities

	// SetDefaults resets the section to its defaults.
	SetDefaults func()
	// Validate checks the section.
	Validate func() error
	// Open returns the engine. Its state files are named statePrefix plus an extension.
	Open func(statePrefix string, log *slog.Logger) (engine.Engine, error)

	// The remaining fields are optional.

	// Normalize converts the section's enum values to their canonical spelling.
	Normalize func()
	// CheckSecrets fails if other users can access the password files of the named instance.
	CheckSecrets func(instance string) error
	// CheckConflict fails if the instance cannot share a host with another one, which is called name.
	CheckConflict func(other Spec, name string) error
	// NewExaminer returns the doctor checks. statePrefix is as for Open, or empty if it is unknown. exclusiveGate is the
	// instance's gate.exclusive.
	NewExaminer func(statePrefix string, exclusiveGate bool) (engine.Examiner, error)
	// FreeFormerMirror turns a mirror that has left its pair into a standalone database.
	FreeFormerMirror func(ctx context.Context, report func(string)) error
	// CleanUpUpgrade deletes the data from before a major upgrade, and returns its directory, or "" if there is none.
	CleanUpUpgrade func(ctx context.Context, dryRun, discardUnarchived bool) (string, error)
	// Setup supports the generic flow of `witness-agent setup`.
	Setup *Setup
	// SQLServerMode selects the setup flow for SQL Server. It is 0 for other databases.
	SQLServerMode sqlserver.Mode
}

// Capabilities are the properties of an engine that the agent's behavior depends on.
type Capabilities struct {
	WatchOnly          bool // something else chooses the primary, and the agent does not fence
	PgBouncer          bool // PgBouncer can run in front of the database
	CallsBeforeStop    bool // HandOver calls engine.Peer.BeforeStop
	WantsExclusiveGate bool // the database should be reachable only through an exclusive gate
	LoginsByAddress    bool // the client's address can decide a login, as in pg_hba.conf
}

// Setup is what `witness-agent setup` needs from an engine.
type Setup struct {
	// IsDefault, if not nil, reports whether setup takes this instance without asking when it finds several.
	IsDefault func(context.Context) bool
	// Find discovers the servers on this host. Each result writes one server's configuration to its section. dataDir,
	// unless it is empty, is a further place to look.
	Find func(dataDir string) ([]func(Sections), error)
	// Values are the section's keys to fill into the example, other than listen and advertise.
	Values map[string]string
	// Settings are the database's settings to fill into the section's key "settings".
	Settings map[string]string
	// PairedMarker is the entry of the data directory that shows that an agent has managed the data.
	PairedMarker string
	// Vacate clears the data directory for a clone of partner (host:port). With force, it may move user data away.
	// A dry run refuses what a real one would, and returns the planned changes.
	Vacate func(ctx context.Context, partner string, force, dry bool) ([]engine.Fix, error)
	// Inspect returns the Spec with what only the running server can tell. It may be nil.
	Inspect func(ctx context.Context) (Spec, error)
	// Effects describes what joining a pair will change on this host. It may be nil.
	Effects func(ctx context.Context) []string
	// CheckNoOtherManager fails if another failover manager controls the server. It may be nil.
	CheckNoOtherManager func() error
	// CurrentDataDir finds the data of an engine whose upgrades move it. It may be nil.
	CurrentDataDir func() string
}

// CurrentDataDir returns where the data is now. After a major upgrade, that may differ from the configured DataDir.
func (s Spec) CurrentDataDir() string {
	if s.Setup == nil || s.Setup.CurrentDataDir == nil {
		return s.DataDir
	}
	return s.Setup.CurrentDataDir()
}

// Lookup returns the named engine, or the zero Spec if there is none.
func Lookup(name string, s Sections) Spec {
	for _, spec := range All(s) {
		if spec.Name == name {
			return spec
		}
	}
	return Spec{}
}

// Names returns the names of all engines.
func Names() []string {
	var names []string
	for _, spec := range All(newSections()) {
		names = append(names, spec.Name)
	}
	return names
}

// Examples returns the annotated configurations by section name.
func Examples() map[string]string {
	examples := map[string]string{}
	for _, spec := range All(newSections()) {
		if spec.Example != "" {
			examples[spec.Section] = spec.Example
		}
	}
	return examples
}

// findInto adapts an engine's discovery function to Setup.Find.
func findInto[C any](find func(string) ([]C, error), section func(Sections) *C) func(string) ([]func(Sections), error) {
	return func(dataDir string) (fills []func(Sections), err error) {
		found, err := find(dataDir)
		for _, c := range found {
			fills = append(fills, func(s Sections) { *section(s) = c })
		}
		return fills, err
	}
}

// hideValues keeps only the names of environment variables, because their values are often archive credentials.
func hideValues(environment map[string]string) map[string]string {
	hidden := map[string]string{}
	for name := range environment {
		hidden[name] = "(hidden)"
	}
	return hidden
}
