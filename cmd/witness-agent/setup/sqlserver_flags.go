package setup

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
)

// sqlServerFlags are the flags of setup that only SQL Server has.
type sqlServerFlags struct {
	sqlserversetup.Options
	engine     string
	policy     string
	writeLease time.Duration

	names []string // of all of these flags
	given []string // those on the command line, with their dashes
}

func (f *sqlServerFlags) registerFlags(to *pflag.FlagSet) {
	f.Find = service.FindInstalled
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.StringVar(&f.engine, "engine", "", "sqlserver to detect the `engine`, or sqlserver-ag, sqlserver-mirroring, "+
		"sqlserver-rescue")
	flags.StringVar(&f.Instance, "instance", "", "the instance's `name` where there are several, or its host:port")
	flags.StringVar(&f.Service, "service", "", "its systemd unit or Windows service, by `name` (default: detected)")
	flags.StringVar(&f.AdminUser, "admin-user", "", "a `login` in sysadmin (default: sa, or on Windows your account)")
	flags.StringVar(&f.AdminPasswordFile, "admin-password-file", "", "`file` with that login's password (default: "+
		sqlserversetup.AdminPasswordEnv+", or a prompt)")
	flags.StringVar(&f.Login, "login", "", "the agent's `login` (default "+sqlserversetup.DefaultLogin+")")
	flags.StringVar(&f.PasswordFile, "password-file", "", "`file` with the agent's password, which the first host "+
		"creates (default: sqlserver.password beside the configuration)")
	flags.StringArrayVar(&f.WindowsLogins, "windows-login", nil, "an agent's Windows `account`, in place of --login; "+
		"repeat it for the partner's")
	flags.StringArrayVar(&f.Groups, "group", nil, "an availability `group` of the pair; repeatable (default: all)")
	flags.StringArrayVar(&f.Databases, "database", nil, "a `database` to replicate; repeatable (default: all)")
	flags.StringArrayVar(&f.Probe, "probe", nil, "a `database` in which the agent tests writes; repeatable")
	flags.StringArrayVar(&f.Spares, "spare", nil, "a spare witness's `URL`, for sqlserver-rescue; repeatable")
	flags.StringVar(&f.policy, "policy", "", "mirroring's `policy` for a lost primary: strict waits for an operator, "+
		"bounded fails over and can lose seconds of commits (default strict)")
	flags.DurationVar(&f.writeLease, "write-lease", 0, "the group's write lease, 0s for none (default: 30s where the "+
		"group has one or can be created with one)")
	flags.StringVar(&f.ConfigurationReplica, "configuration-replica", "", "the `host` (or host:port) of the "+
		"configuration-only instance")
	flags.StringVar(&f.ReplicaCertificate, "replica-certificate", "", "PEM `file` with the configuration-only "+
		"instance's certificate, or its CA's")
	flags.BoolVar(&f.TrustServerCertificate, "trust-server-certificate", false, "encrypt connections to the "+
		"configuration-only instance without verifying its certificate")
	flags.BoolVar(&f.LoginOnly, "login-only", false, "only create the login, as the configuration-only instance needs it")
	flags.BoolVar(&f.ResetPassword, "reset-password", false, "give an existing login the password from the file")
	flags.VisitAll(func(flag *pflag.Flag) { f.names = append(f.names, flag.Name) })
	to.AddFlagSet(flags)
}

// noteGiven records which flags are on the parsed command line.
func (f *sqlServerFlags) noteGiven(flags *pflag.FlagSet) {
	for _, name := range f.names {
		if flags.Changed(name) {
			f.given = append(f.given, "--"+name)
		}
	}
	if flags.Changed("write-lease") {
		f.WriteLease = &f.writeLease
	}
}

// modeOf returns the mode of a SQL Server engine, and 0 for any other name.
func modeOf(engine string) sqlserver.Mode {
	return config.Instance{Engine: engine}.Spec().SQLServerMode
}

func (f *sqlServerFlags) validate() error {
	switch {
	case f.engine != "" && f.engine != "sqlserver" && modeOf(f.engine) == 0:
		return fmt.Errorf("--engine (%q) must be sqlserver, %s, %s or %s; PostgreSQL and MariaDB are found without it",
			f.engine, config.EngineGroup, config.EngineMirroring, config.EngineRescue)
	case f.policy != "" && f.policy != sqlserver.PolicyStrict && f.policy != sqlserver.PolicyBounded:
		return fmt.Errorf("--policy (%q) must be %s or %s", f.policy, sqlserver.PolicyStrict, sqlserver.PolicyBounded)
	case len(f.WindowsLogins) > 0 && !f.LoginOnly && !f.Windows:
		return fmt.Errorf("--windows-login %s: an agent on Linux needs a SQL login", f.WindowsLogins[0])
	case len(f.WindowsLogins) > 0 && (f.Login != "" || f.PasswordFile != ""):
		return fmt.Errorf("--windows-login %s replaces --login and --password-file", f.WindowsLogins[0])
	case slices.Contains(slices.Concat(f.Groups, f.Databases, f.Probe, f.WindowsLogins), ""):
		return fmt.Errorf("one of %v has an empty value", f.given)
	}
	return nil
}

// conflictsWith returns the flags that an existing instance's configuration contradicts.
func (f *sqlServerFlags) conflictsWith(i config.Instance) []string {
	c := i.SQLServer
	differs := func(flag, configured []string) bool { return len(flag) > 0 && !slices.Equal(flag, configured) }
	var flags []string
	for flag, contradicts := range map[string]bool{
		"--engine":        modeOf(f.engine) != 0 && f.engine != i.Engine,
		"--login":         f.Login != "" && f.Login != c.User,
		"--password-file": f.PasswordFile != "" && f.PasswordFile != c.PasswordFile,
		"--windows-login": len(f.WindowsLogins) > 0 && c.User != "",
		"--group":         differs(f.Groups, c.GroupNames()),
		"--database":      i.Engine != config.EngineGroup && differs(f.Databases, c.Databases),
		"--probe":         differs(f.Probe, c.Probe),
		"--spare":         differs(f.Spares, c.Rescue.Spares),
		"--policy":        f.policy != "" && f.policy != c.Policy,
		"--write-lease":   f.WriteLease != nil && *f.WriteLease != c.WriteLease,
		"--configuration-replica": f.ConfigurationReplica != "" &&
			sqlserversetup.WithPort(f.ConfigurationReplica, "1433") != c.ConfigurationReplica,
		"--replica-certificate": f.ReplicaCertificate != "" &&
			f.ReplicaCertificate != c.ConfigurationReplicaTLS.Certificate,
		"--trust-server-certificate": f.TrustServerCertificate && !c.ConfigurationReplicaTLS.TrustServerCertificate,
	} {
		if contradicts {
			flags = append(flags, flag)
		}
	}
	slices.Sort(flags)
	return flags
}
