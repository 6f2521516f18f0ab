// Package setup implements `witness-agent setup`: it writes the configuration, enrolls the host, prepares the database
// and starts the agent. database.go is the flow for engines that the registry can discover; SQL Server has its own.
package setup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// setup is one run of the command.
type setup struct {
	path, host, address, dataDir, partner, tokenFile string
	witness, virtualIPs                              []string
	mirror, replica, setAside, start, verbose        bool
	dryRun                                           bool
	wrote                                            bool   // this run created the configuration
	rejoins                                          string // the pair to which this reinstalled host returns

	sql sqlServerFlags

	find        func() ([]config.Instance, error)
	in          *bufio.Reader
	out         io.Writer
	interactive bool // standard input is a terminal
	unattended  bool // nobody has a next step to take

	defaultConfig string
	sharedDir     SharedDir
	startAgent    StartFunc
}

// StartFunc starts the agent with the configuration at path and enables it at boot. If start is false, it only prints
// how to do that.
type StartFunc func(ctx context.Context, out io.Writer, path string, start bool) error

const help = `Prepare this host and its PostgreSQL, MariaDB or SQL Server instance for a pair. The command

  - finds the server and writes the agent's annotated configuration;
  - gets this host's certificate with a token ("witnessctl token create") from standard input;
  - applies the fixes of "doctor --fix", which may reload the server but never restart it;
  - enables and starts the agent, with systemd or as a Windows service;
  - prints the changes and the remaining steps.

--dry-run prints these changes and makes none; it needs no token. If setup fails, it reverts its changes to
PostgreSQL or MariaDB and to the agent's systemd unit. Once the host is enrolled, it keeps the certificate,
the configuration, the agent's directories and its Windows service. After a kill or a power loss, repeat it.

With --mirror this host becomes its partner's mirror (synchronous standby). An unused PostgreSQL cluster,
such as the one that Debian's package creates, is stopped and moved to DATA_DIR.before-setup-TIME. If the
cluster has user databases, tables or roles, setup stops unless you pass --set-aside. A MariaDB
database is moved only with --set-aside.

--replica does the same for a further copy of an existing pair, whose primary is the --partner. Then add the
host with "witnessctl replica add". SQL Server has no replicas.

A reinstalled host of an existing pair needs neither flag, because setup asks the witness for its role
(docs/guides/replace-host.md).

If this machine already has a witness node, the host's certificate goes to /etc/witnessd/agent-tls.

A running PostgreSQL standby keeps its data. Setup changes nothing while Patroni, repmgr or pg_auto_failover
manages the server.

For SQL Server, setup creates the agent's login. It needs an administrator's login once and does not store
it. It chooses the engine from the existing availability groups or mirroring sessions. If there are none, it
prints the T-SQL to create them and the commands for the other hosts. --mirror only marks the second host
and touches no data.

On a terminal, setup prompts for missing values. It is safe to repeat: it keeps an existing configuration,
certificate and paired database.`

// Command returns the setup command. defaultConfig is the default of --config.
func Command(defaultConfig string, startAgent StartFunc) *cobra.Command {
	s := setup{defaultConfig: defaultConfig, sharedDir: DefaultSharedDir(), startAgent: startAgent}
	s.find = func() ([]config.Instance, error) { return config.DiscoverAlsoIn(s.dataDir) }
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "prepare this host for a pair: configuration, certificate and database",
		Long:  help,
		Example: `  witnessctl token create --host db1 | ssh db1 sudo witness-agent setup --witness w1,w2,w3 --partner db2
  witnessctl token create --host db2 | ssh db2 sudo witness-agent setup --witness w1,w2,w3 --partner db1 --mirror
  witnessctl token create --host db3 | ssh db3 sudo witness-agent setup --witness w1,w2,w3 --partner db1 --replica
  witness-agent setup --witness w1,w2,w3 --partner sql2 --token-file token \
    --configuration-replica sql3 --trust-server-certificate`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s.in, s.out = bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout()
			if f, ok := cmd.InOrStdin().(*os.File); ok && term.IsTerminal(int(f.Fd())) {
				s.interactive, s.sql.AskPassword = true, s.askPassword(f)
			}
			s.sql.noteGiven(cmd.Flags())
			defer proc.IgnoreBrokenPipe()() // A lost ssh connection must not kill the command between two steps.
			return s.run(proc.CancelOnHangup(cmd.Context()))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&s.path, "config", s.defaultConfig, "configuration `file` to write")
	flags.StringSliceVar(&s.witness, "witness", nil, "comma-separated witness `nodes` (default port 7401)")
	flags.StringVar(&s.partner, "partner", "", "the other `host` of the pair (or host:port of its database)")
	flags.StringVar(&s.host, "host", "", "this host's `name` in pairs (default: its host name)")
	flags.StringVar(&s.address, "address", "", "`name` or address by which the partner reaches this host "+
		"(default: as --host)")
	flags.StringVar(&s.dataDir, "data-dir", "",
		"data `directory`, if this host has several databases, or one in an unusual place")
	flags.StringSliceVar(&s.virtualIPs, "vip", nil, "virtual IP `addresses` of the primary; the same on both hosts")
	flags.BoolVar(&s.mirror, "mirror", false, "make this host the mirror of its partner")
	flags.BoolVar(&s.replica, "replica", false, "prepare this host as a replica or spare of its partner's pair")
	flags.BoolVar(&s.setAside, "set-aside", false,
		"on a mirror or replica: move the cluster away even if it has user data")
	flags.BoolVar(&s.start, "start", true, "enable and start the agent when the host is ready")
	flags.BoolVar(&s.dryRun, "dry-run", false, "print what would be done, and change nothing")
	flags.BoolVar(&s.verbose, "verbose", false, "print the statement or file of each change")
	flags.StringVar(&s.tokenFile, "token-file", "", "`file` with the token (default: standard input)")
	s.sql.registerFlags(flags)
	cmd.SetUsageFunc(s.printUsage)
	return cmd
}

// run sets the host up, or reverts what it has changed.
func (s *setup) run(ctx context.Context) error {
	ctx, changes := engine.BeginUndo(ctx)
	err := s.runEngine(ctx)
	if err == nil || changes.Empty() {
		return err
	}
	if failed := changes.Revert(ctx); failed != nil {
		return errors.Join(err, fmt.Errorf("could not revert every change: %w", failed))
	}
	if !s.meansSQLServer() { // which keeps the agent's login
		s.printLine("database: reverted the changes; %s and the certificate stay for the next attempt", s.path)
	}
	return err
}

func (s *setup) runEngine(ctx context.Context) error {
	switch sqlServer := s.meansSQLServer(); {
	case s.replica && s.mirror:
		return cmdline.UsageErrorf("a host is either the mirror or a replica; pass --mirror or --replica")
	case s.replica && sqlServer:
		return cmdline.UsageErrorf("--replica: a SQL Server pair has only a primary and its mirror")
	case sqlServer && len(s.virtualIPs) > 0:
		return cmdline.UsageErrorf("--vip: for SQL Server, set vip.addresses in the configuration")
	case sqlServer:
		return s.runSQLServer(ctx)
	}
	if len(s.sql.given) > 0 {
		return cmdline.WrapUsage(fmt.Errorf("%s: only for SQL Server, and none was found; add --engine sqlserver, and "+
			"--instance HOST:PORT if it is not installed in the usual way",
			strings.Join(s.sql.given, ", ")))
	}
	return s.runDatabase(ctx)
}

// askPassword returns the function that reads a password from a terminal without showing it.
func (s *setup) askPassword(terminal *os.File) func(string) (string, error) {
	return func(login string) (string, error) {
		_, _ = fmt.Fprintf(s.out, "the password of SQL Server's login %s: ", login)
		password, err := term.ReadPassword(int(terminal.Fd()))
		s.printLine("")
		return string(password), err
	}
}

// nameHost defaults the host's name to the operating system's host name.
func (s *setup) nameHost() error {
	if s.host != "" {
		return nil
	}
	name, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("get the host name: %w", err)
	}
	s.host, _, _ = strings.Cut(name, ".")
	return nil
}

// hostValues returns the values of a new configuration that are the same for every engine, for deploy.Fill.
func (s *setup) hostValues() (map[string]string, error) {
	if err := s.nameHost(); err != nil {
		return nil, err
	}
	nodes := strings.Join(s.witness, ",")
	if err := s.promptIfEmpty("the witness's nodes, separated by commas", "--witness", &nodes); err != nil {
		return nil, err
	}
	return map[string]string{
		"host": strconv.Quote(s.host), "witness.endpoints": yamlList(witnessEndpoints(strings.Split(nodes, ","))),
		"link.advertise": strconv.Quote(net.JoinHostPort(cmp.Or(s.address, s.host), "7412")),
	}, nil
}

func yamlList(values []string) string {
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = strconv.Quote(value)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// writeConfig saves a new configuration.
func (s *setup) writeConfig(text string) error {
	if err := filesys.MakeDir(filepath.Dir(s.path)); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	if err := filesys.Replace(s.path, []byte(text), true); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	s.wrote = true
	return nil
}

// reportKeptConfig reports that an existing configuration is kept. ignored lists further flags that conflict with it.
func (s *setup) reportKeptConfig(c config.Config, ignored ...string) {
	note := ""
	if flags := append(s.conflictingFlags(c), ignored...); len(flags) > 0 {
		note = "; " +
			"ignoring " + strings.Join(flags, " and ") + ": edit the file, or delete it and repeat this command"
	}
	s.printLine("configuration: keeping the existing %s%s", s.path, note)
}

func (s *setup) printLine(format string, args ...any) {
	_, _ = fmt.Fprintf(s.out, format+"\n", args...)
}

// promptIfEmpty prompts for value if it is empty. Without a terminal, it returns an error that names the flag.
func (s *setup) promptIfEmpty(what, flag string, value *string) error {
	if *value != "" {
		return nil
	}
	if s.interactive {
		_, _ = fmt.Fprintf(s.out, "%s: ", what)
		line, err := s.in.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the answer: %w", err)
		}
		*value = strings.TrimSpace(line)
	}
	if *value == "" {
		return cmdline.UsageErrorf("missing %s; pass it with %s", what, flag)
	}
	return nil
}

// removeNewConfig removes a newly written configuration after enrollment has failed. Otherwise a mistyped name would
// survive a corrected rerun.
func (s *setup) removeNewConfig() error {
	if !s.wrote {
		return nil
	}
	if err := filesys.Remove(s.path); err != nil {
		return fmt.Errorf("remove the new configuration: %w", err)
	}
	s.printLine("configuration: removed again because enrollment failed; correct the command and repeat it")
	return nil
}

// conflictingFlags returns the flags that conflict with an existing configuration.
func (s *setup) conflictingFlags(c config.Config) []string {
	var flags []string
	if s.host != "" && s.host != c.Host {
		flags = append(flags, "--host")
	}
	if len(s.witness) > 0 && !slices.Equal(witnessEndpoints(s.witness), c.Witness.Endpoints) {
		flags = append(flags, "--witness")
	}
	if len(s.virtualIPs) > 0 && !slices.ContainsFunc(c.Instances, func(i config.Instance) bool {
		return slices.Equal(i.VIP.Addresses, s.virtualIPs)
	}) {
		flags = append(flags, "--vip")
	}
	if dir := s.dataDir; dir != "" && !slices.ContainsFunc(c.Instances, func(i config.Instance) bool {
		return i.Spec().CurrentDataDir() == filepath.Clean(dir)
	}) {
		flags = append(flags, "--data-dir")
	}
	return flags
}

// witnessEndpoints adds the default port to witness node addresses that have none.
func witnessEndpoints(nodes []string) []string {
	var all []string
	for _, node := range nodes {
		all = append(all, sqlserversetup.WithPort(strings.TrimSpace(node), "7401"))
	}
	return all
}

// enroll gets a certificate, unless there is one.
func (s *setup) enroll(ctx context.Context, c config.Config) error {
	if err := s.sharedDir.Reclaim(s.dryRun, s.printLine); err != nil {
		return errors.Join(err, s.removeNewConfig())
	}
	if exists(c.TLS.Cert) {
		s.printLine("certificate: keeping the existing %s", c.TLS.Cert)
		return nil
	}
	if s.dryRun {
		s.printLine("certificate: would enroll as %s, and write %s, %s and %s", c.Host, c.TLS.Cert, c.TLS.Key, c.TLS.CA)
		return nil
	}
	if err := s.requestCertificate(ctx, c); err != nil {
		return errors.Join(err, s.removeNewConfig())
	}
	return nil
}

func (s *setup) requestCertificate(ctx context.Context, c config.Config) error {
	var token string
	if s.tokenFile != "" || !s.interactive {
		var err error
		if token, err = ReadToken(s.in, s.tokenFile); err != nil {
			return err
		}
	}
	if token == "" && !s.interactive {
		return cmdline.WrapUsage(fmt.Errorf("no token was read from %s: pass the output of \"witnessctl token create "+
			"--host %s\", or see why that command has failed", cmp.Or(s.tokenFile, "standard input"), c.Host))
	}
	if err := s.promptIfEmpty("a token, as witnessctl token create --host "+c.Host+" prints it",
		"standard input or --token-file",
		&token); err != nil {
		return err
	}
	who, err := certificate.Enroll(ctx, c, token)
	if err != nil {
		return err
	}
	s.printLine("certificate: enrolled as %s", who.URI())
	return nil
}

// printChanges prints one short line for each kind of change.
func (s *setup) printChanges(done []engine.Fix) {
	var lines []string
	for _, m := range done {
		switch {
		case m.Err != nil && s.dryRun:
			lines = append(lines, "WOULD FAIL: "+m.What+": "+engine.OneLine(m.Err.Error()))
		case m.Err != nil:
			lines = append(lines, "FAILED: "+m.What+": "+engine.OneLine(m.Err.Error()))
		case s.verbose, s.dryRun:
			lines = append(lines, m.What+": "+m.How)
		default:
			lines = append(lines, m.What)
		}
	}
	verb := "made"
	if s.dryRun {
		verb = "would make"
	}
	if len(lines) > 0 {
		s.printLine("database: %s these changes:\n  - %s", verb, strings.Join(slices.Compact(lines), "\n  - "))
	}
}
