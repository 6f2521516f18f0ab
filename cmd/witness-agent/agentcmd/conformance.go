package agentcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/conformance"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

const conformanceHelp = `Test two or three scratch SQL Server instances for every behavior that the agent relies on.
It needs no agent configuration, witness or sqlcmd, and is meant to take about ten minutes.

It refuses instances that hold user databases or availability groups. It creates its own databases, certificates,
endpoints and groups, stops and restarts the instances, and drops what it created, also after Ctrl-C. The transcript
holds every statement and answer, and no password.

Flags marked "per server" are given once for each --server, in the same order; later ones may be left out or empty.

Exit codes: 0 every selected check passed, 1 a check or the cleanup failed, or the run was interrupted,
2 wrong usage or an instance was refused, 3 nothing failed but some checks could not run.`

// errIncomplete is the outcome of a conformance run in which nothing failed but not everything ran.
var errIncomplete = errors.New("not every selected check could run")

type conformanceFlags struct {
	options                                       conformance.Options
	servers, endpoints, backupDirs, starts, kills []string
	cut, heal                                     string
	list                                          bool
}

func conformanceCommand() *cobra.Command {
	f := conformanceFlags{options: conformance.Options{Login: sqlserver.Default()}}
	cmd := &cobra.Command{
		Use: "conformance", Short: "test scratch SQL Server instances for what the agent relies on", Long: conformanceHelp,
		Args: func(cmd *cobra.Command, args []string) error { return cmdline.WrapUsage(cobra.NoArgs(cmd, args)) },
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return cmdline.WrapUsage(err) })
	flags := cmd.Flags()
	o := &f.options
	login := &f.options.Login
	flags.SortFlags = false
	flags.StringArrayVar(&f.servers, "server", nil, "`host:port` of a scratch instance; give it two or three times")
	flags.StringArrayVar(&f.endpoints, "endpoint", nil,
		"per server: `host:port` of its mirroring endpoint, as the others reach it (default its host, 5022 to 5024)")
	flags.BoolVar(&o.ExistingEndpoints, "existing-endpoints", false, "use the instances' own endpoints; create none")
	flags.StringVar(&login.User, "user", "sa", "a sysadmin `login`; on Windows, \"\" is the current account")
	flags.StringVar(&login.PasswordFile, "password-file", "", "`file` that holds the password")
	flags.StringVar(&login.PasswordEnv, "password-env", "", "`variable` with the password (default MSSQL_SA_PASSWORD)")
	flags.StringVar(&login.Encrypt, "encrypt", login.Encrypt, "encryption `mode`: strict, true, false or disable")
	flags.StringVar(&login.Certificate, "certificate", "", "`file` (PEM) of the CA that signed the server certificates")
	flags.StringArrayVar(&login.Fingerprints, "fingerprint", nil, "accept the server certificate with this SHA-256 "+
		"`hash`")
	flags.BoolVar(&login.TrustServerCertificate, "trust-server-certificate", false,
		"encrypt connections to other hosts without verifying them; an interceptor gets the password")
	flags.StringArrayVar(&f.backupDirs, "backup-dir", nil,
		"`directory` that the first two instances share, for mirroring; give it twice if their names for it differ")
	flags.StringArrayVar(&f.starts, "start-command", nil, "per server: shell `command` that starts it and returns")
	flags.StringArrayVar(&f.kills, "kill-command", nil,
		"per server: shell `command` that kills it (default SHUTDOWN WITH NOWAIT)")
	flags.StringVar(&f.cut, "cut-command", "", "shell `command` that drops all packets between the first two endpoints")
	flags.StringVar(&f.heal, "heal-command", "", "shell `command` that undoes --cut-command")
	flags.StringSliceVar(&o.Only, "only", nil, "run only these `checks`: mirroring, groups, link-cut, or check names")
	flags.StringSliceVar(&o.Skip, "skip", nil, "skip these `checks`, named as for --only")
	flags.BoolVar(&f.list, "list", false, "print the checks and exit")
	flags.IntVar(&o.Databases, "databases", conformance.DefaultDatabases, "`number` of databases to mirror")
	flags.DurationVar(&o.Timeout, "timeout", conformance.DefaultTimeout, "limit for one step, such as a restart")
	flags.StringVar(&o.Transcript, "transcript", "transcript.json", "`file` to write, prefixed with real- or fake-")
	return cmd
}

func (f conformanceFlags) run(cmd *cobra.Command) error {
	if f.list {
		return conformance.List(cmd.OutOrStdout())
	}
	o, err := f.toOptions()
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	o.Output = cmd.OutOrStdout()
	// The cleanup must run even when the terminal or the reader of a pipe goes away.
	defer proc.IgnoreBrokenPipe()()
	report, err := conformance.Run(proc.CancelOnHangup(cmd.Context()), o)
	switch failed := report.Count(conformance.Fail); {
	case errors.Is(err, conformance.ErrRefused):
		return cmdline.WrapUsage(err)
	case err != nil:
		return err
	case failed > 0:
		return fmt.Errorf("%d of %d checks failed; please report them with the transcript", failed, len(report.Results))
	case report.Count(conformance.NotRun) > 0:
		return fmt.Errorf("%w: see the lines marked NOT RUN", errIncomplete)
	}
	return nil
}

// toOptions turns the flags into options.
func (f conformanceFlags) toOptions() (conformance.Options, error) {
	o := f.options
	if max(len(f.endpoints), len(f.backupDirs), len(f.starts), len(f.kills)) > len(f.servers) {
		return o, errors.New("--endpoint, --backup-dir, --start-command or --kill-command is given more often than --server")
	}
	at := func(values []string, i int) string {
		if i < len(values) {
			return values[i]
		}
		return ""
	}
	for i, address := range f.servers {
		o.Servers = append(o.Servers, conformance.Server{
			Address: address, Endpoint: at(f.endpoints, i), BackupDir: cmp.Or(at(f.backupDirs, i), at(f.backupDirs, 0)),
			Start: conformance.Command(at(f.starts, i)), Kill: conformance.Command(at(f.kills, i)),
		})
	}
	o.Cut = conformance.Command(f.cut)
	o.Heal = conformance.Command(f.heal)
	o.Login.NormalizeEnums()
	if o.Login.User != "" && o.Login.PasswordFile == "" {
		o.Login.PasswordEnv = cmp.Or(o.Login.PasswordEnv, "MSSQL_SA_PASSWORD")
		if len(o.Servers) > 0 && os.Getenv(o.Login.PasswordEnv) == "" {
			return o, fmt.Errorf("no password for %s: set %s or give --password-file", o.Login.User, o.Login.PasswordEnv)
		}
	}
	for _, path := range []*string{&o.Login.PasswordFile, &o.Login.Certificate} {
		if *path == "" {
			continue
		}
		var err error
		*path, err = filepath.Abs(*path)
		if err != nil {
			return o, err
		}
	}
	return o, nil
}
