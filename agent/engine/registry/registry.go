package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/availability"
	sqlserverdoctor "github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/mirroring"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/rescue"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Engine names.
const (
	Postgres  = "postgres"
	MariaDB   = "mariadb"
	Mirroring = "sqlserver-mirroring"
	Group     = "sqlserver-ag"
	Rescue    = "sqlserver-rescue"
	Demo      = "demo"
)

// Sections points to the engine sections of one instance's configuration. No field may be nil.
type Sections struct {
	Postgres  *postgres.Config
	MariaDB   *mariadb.Config
	SQLServer *sqlserver.Config
	Demo      *demo.Config
}

func newSections() Sections {
	return Sections{new(postgres.Config), new(mariadb.Config), new(sqlserver.Config), new(demo.Config)}
}

// All returns every engine, bound to s. Setup prefers the engine that comes first.
func All(s Sections) []Spec {
	return []Spec{
		postgresSpec(s.Postgres),
		mariaDBSpec(s.MariaDB),
		sqlServerSpec(s.SQLServer, Mirroring, sqlserver.ModeMirroring, mirroring.New, Capabilities{WantsExclusiveGate: true}),
		sqlServerSpec(s.SQLServer, Group, sqlserver.ModeAvailability, availability.New, Capabilities{}),
		sqlServerSpec(s.SQLServer, Rescue, sqlserver.ModeRescue, rescue.New, Capabilities{WatchOnly: true}),
		demoSpec(s.Demo),
	}
}

func postgresSpec(c *postgres.Config) Spec {
	printed := *c
	printed.Environment = hideValues(c.Environment)
	return Spec{
		Name: Postgres, Section: Postgres, Config: printed, Example: deploy.AgentConfig,
		Listen: c.Listen, Advertise: c.Advertise, DataDir: c.DataDir, ListenHosts: c.ListenHosts(),
		Capabilities: Capabilities{PgBouncer: true, CallsBeforeStop: true, LoginsByAddress: true},
		SetDefaults:  func() { *c = postgres.Default() },
		Validate:     c.Validate,
		Open: func(statePrefix string, log *slog.Logger) (engine.Engine, error) {
			c.StateFile = statePrefix + agentfile.Reached
			return postgres.NewUpgradable(*c, log)
		},
		CheckSecrets: func(instance string) error {
			return filesys.CheckPrivate("replication_passfile of instance "+instance, c.ReplicationPassfile)
		},
		NewExaminer: func(string, bool) (engine.Examiner, error) {
			return postgres.NewExaminer(*c, slog.New(slog.DiscardHandler))
		},
		FreeFormerMirror: func(ctx context.Context, report func(string)) error {
			return postgres.FreeFormerMirror(ctx, *c, report)
		},
		CleanUpUpgrade: func(ctx context.Context, dryRun, discardUnarchived bool) (string, error) {
			return postgres.CleanUpUpgrade(ctx, *c, dryRun, discardUnarchived)
		},
		Setup: postgresSetup(c),
	}
}

// mariaDBState is an extension that the engine replaces with those of its state files.
const mariaDBState = ".mariadb"

func mariaDBSpec(c *mariadb.Config) Spec {
	printed := *c
	printed.Environment = hideValues(c.Environment)
	return Spec{
		Name: MariaDB, Section: MariaDB, Config: printed, Example: deploy.AgentExample(MariaDB),
		Listen: c.Listen, Advertise: c.Advertise, DataDir: c.DataDir, ListenHosts: c.ListenHosts(),
		Capabilities: Capabilities{CallsBeforeStop: true, LoginsByAddress: true},
		SetDefaults:  func() { *c = mariadb.Default() },
		Validate:     c.Validate,
		Open: func(statePrefix string, log *slog.Logger) (engine.Engine, error) {
			c.StateFile = statePrefix + mariaDBState
			return mariadb.New(*c, log)
		},
		Normalize: func() {
			c.MirrorSync = mariadb.MirrorSync(
				configfile.MatchWord(string(c.MirrorSync), string(mariadb.SyncDisk), string(mariadb.SyncMemory)))
		},
		CheckSecrets: func(instance string) error {
			return errors.Join(filesys.CheckPrivate("password_file of instance "+instance, c.PasswordFile),
				filesys.CheckPrivate("replication_password_file of instance "+instance, c.ReplicationPasswordFile))
		},
		CheckConflict: func(other Spec, name string) error {
			// A second server would take over the socket, and the agent would manage the wrong one.
			if o, ok := other.Config.(mariadb.Config); ok && o.Socket == c.Socket {
				return fmt.Errorf("mariadb.socket (%s) is that of instance %s: each server needs its own", c.Socket, name)
			}
			return nil
		},
		NewExaminer: func(statePrefix string, _ bool) (engine.Examiner, error) {
			if statePrefix != "" { // The replication password and the server's saved arguments are there.
				c.StateFile = statePrefix + mariaDBState
			}
			return mariadb.NewExaminer(*c, slog.New(slog.DiscardHandler))
		},
		Setup: &Setup{
			Find: findInto(findMariaDB, func(s Sections) *mariadb.Config { return s.MariaDB }),
			Values: map[string]string{
				"data_dir": c.DataDir, "config_file": c.ConfigFile, "socket": c.Socket, "os_user": c.OSUser,
				"listen_addresses": c.ListenAddresses,
			},
			PairedMarker: agentfile.MariaDBMeta,
			Vacate: func(ctx context.Context, _ string, force, dry bool) ([]engine.Fix, error) {
				return mariadb.Vacate(ctx, *c, force, dry)
			},
			Effects:   func(ctx context.Context) []string { return mariadb.ListEffects(ctx, *c) },
			IsDefault: func(ctx context.Context) bool { return mariadb.IsDefault(ctx, *c) },
		},
	}
}

// findMariaDB cannot use a data directory, which does not tell a stopped server's option files.
func findMariaDB(string) ([]mariadb.Config, error) { return mariadb.Find() }

func sqlServerSpec[E engine.Engine](
	c *sqlserver.Config, name string, mode sqlserver.Mode, open func(sqlserver.Config, *slog.Logger) (E, error),
	capabilities Capabilities,
) Spec {
	const section = "sqlserver"
	return Spec{
		Name: name, Section: section, Config: *c, Example: deploy.AgentExample(section),
		Listen: c.Listen, Advertise: c.Advertise,
		Capabilities:  capabilities,
		SQLServerMode: mode,
		SetDefaults:   func() { *c = sqlserver.Default() },
		Validate:      func() error { return c.Validate(mode) },
		Open: func(statePrefix string, log *slog.Logger) (engine.Engine, error) {
			c.StateFile = statePrefix + agentfile.SQLServer
			return open(*c, log)
		},
		Normalize: c.NormalizeEnums,
		CheckSecrets: func(instance string) error {
			return filesys.CheckPrivateAndOwned("password_file of instance "+instance, c.PasswordFile)
		},
		CheckConflict: func(other Spec, name string) error {
			// A fence closes the server's port or kills its process, so one pair's failover would take down the other.
			o, ok := other.Config.(sqlserver.Config)
			if ok && !capabilities.WatchOnly && !other.WatchOnly && sameSQLServer(*c, o) {
				return fmt.Errorf("uses the same SQL Server as instance %s, so fencing one would stop both: "+
					"make them one instance, with all names in groups or databases", name)
			}
			return nil
		},
		NewExaminer: func(_ string, exclusiveGate bool) (engine.Examiner, error) {
			return sqlserverdoctor.New(*c, mode, exclusiveGate), nil
		},
	}
}

func demoSpec(c *demo.Config) Spec {
	return Spec{
		Name: Demo, Section: Demo, Config: *c, Listen: c.Listen, Advertise: c.Advertise,
		SetDefaults: func() { *c = demo.Default() },
		Validate:    c.Validate,
		Open:        func(_ string, log *slog.Logger) (engine.Engine, error) { return demo.New(*c, log) },
	}
}

// sameSQLServer reports whether two configurations have the same listener or the same service.
func sameSQLServer(c, other sqlserver.Config) bool {
	a := c.Service
	b := other.Service
	return sameListener(c.Listen, other.Listen) ||
		(a.Unit != "" && strings.TrimSuffix(a.Unit, ".service") == strings.TrimSuffix(b.Unit, ".service")) ||
		(a.WindowsService != "" && strings.EqualFold(a.WindowsService, b.WindowsService)) ||
		(len(a.Command) > 0 && slices.Equal(a.Command, b.Command))
}

func sameListener(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	return errA == nil && errB == nil && portA == portB &&
		(strings.EqualFold(hostA, hostB) || engine.IsWildcardHost(hostA) || engine.IsWildcardHost(hostB))
}
