package main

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

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/hangup"
	"github.com/witnessd/witnessd/internal/safefile"
	sqlsetup "github.com/witnessd/witnessd/internal/sqlserver/setup"
)

// setup is one run of the command.
type setup struct {
	path, host, address, dataDir, partner, tokenFile string
	witness                                          []string
	mirror, setAside, start, verbose                 bool
	wrote                                            bool // the configuration, just now

	sql sqlServerFlags

	find func() ([]config.Instance, error)
	in   *bufio.Reader
	out  io.Writer
	asks bool // somebody is there to answer
}

func setupCommands() []*cobra.Command {
	s := setup{find: findDatabases}
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Prepare this host for a pair: configuration, certificate, and what the database needs",
		Long: `Prepare this host and its PostgreSQL, MariaDB or SQL Server instance for a pair. The command
  - finds the server, and writes the agent's annotated configuration for it;
  - gets this host's certificate with a token ("witnessctl token create"), read from standard input;
  - repairs what "doctor --fix" can repair, which may reload the server but never restarts it;
  - enables and starts the agent, with systemd or as a Windows service;
  - says what it did, and what is left for you.

With --mirror this host becomes the copy of its partner. A PostgreSQL server that is here already, such as the one that
Debian's package makes, is stopped and its data directory set aside (DATA_DIR.before-setup-TIME), if nobody has ever
kept anything in it. One with databases, tables or roles of somebody's is refused, unless --set-aside says that it
may go there too. Any of MariaDB is refused: you are told how to set it aside.

For SQL Server it creates the agent's login with an administrator's, which it needs only once and does not store. It
chooses the engine from the groups or mirroring sessions that exist. Where none do, it prints the T-SQL that creates
them, and the commands for the other hosts. There --mirror only marks the second host, and touches no data.

It asks for what it does not know, but only on a terminal. Repeat it as often as you like: a configuration or a
certificate that is there already stays as it is, and so does the database of a pair.`,
		Example: `  witnessctl token create --host db1 | ssh root@db1 witness-agent setup --witness w1,w2,w3 --partner db2
  witnessctl token create --host db2 | ssh root@db2 witness-agent setup --witness w1,w2,w3 --partner db1 --mirror
  witness-agent setup --witness w1,w2,w3 --partner sql2 --token-file token \
    --configuration-replica sql3 --trust-server-certificate`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s.in, s.out = bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout()
			if f, ok := cmd.InOrStdin().(*os.File); ok && isTerminal(f) {
				s.asks, s.sql.AskPassword = true, s.askPassword(f)
			}
			s.sql.noteGiven(cmd.Flags())
			return s.run(hangup.Within(cmd.Context()))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&s.path, "config", defaultConfig, "configuration `file` to write")
	flags.StringSliceVar(&s.witness, "witness", nil, "the witness's `nodes`, separated by commas (port 7401 unless named)")
	flags.StringVar(&s.partner, "partner", "", "the other `host` of the pair (or host:port of its database)")
	flags.StringVar(&s.host, "host", "", "this host's `name` in pairs (default: its host name)")
	flags.StringVar(&s.address, "address", "", "`name` or address by which the partner reaches this host "+
		"(default: as --host)")
	flags.StringVar(&s.dataDir, "data-dir", "", "the database's `directory`, where there are several")
	flags.BoolVar(&s.mirror, "mirror", false, "this host becomes the copy of its partner")
	flags.BoolVar(&s.setAside, "set-aside", false, "with --mirror: also set aside data that somebody has kept here")
	flags.BoolVar(&s.start, "start", true, "enable and start the agent when the host is ready")
	flags.BoolVar(&s.verbose, "verbose", false, "print the statement or file of each change")
	flags.StringVar(&s.tokenFile, "token-file", "", "`file` with the token (default: standard input)")
	s.sql.register(flags)
	return []*cobra.Command{cmd}
}

func (s *setup) run(ctx context.Context) error {
	if s.meansSQLServer() {
		return s.runSQLServer(ctx)
	}
	if len(s.sql.given) > 0 {
		return &configError{fmt.Errorf("%s: only for SQL Server, and none was found; add --engine sqlserver, and "+
			"--instance HOST:PORT if it is not installed in the usual way",
			strings.Join(s.sql.given, ", "))}
	}
	return s.runDatabase(ctx)
}

// askPassword returns the function that reads a password from a terminal without showing it.
func (s *setup) askPassword(terminal *os.File) func(string) (string, error) {
	return func(login string) (string, error) {
		_, _ = fmt.Fprintf(s.out, "the password of SQL Server's login %s: ", login)
		restore, err := hideInput(terminal)
		if err != nil {
			return "", err
		}
		line, err := s.in.ReadString('\n')
		s.say("")
		return strings.TrimRight(line, "\r\n"), errors.Join(err, restore())
	}
}

// nameHost takes the host's name from the operating system, unless a flag has given it.
func (s *setup) nameHost() error {
	if s.host != "" {
		return nil
	}
	name, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("ask for this host's name: %w", err)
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
	if err := s.ask("the witness's nodes, separated by commas", "--witness", &nodes); err != nil {
		return nil, err
	}
	return map[string]string{
		"host": strconv.Quote(s.host), "witness.endpoints": yamlList(endpoints(strings.Split(nodes, ","))),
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

// write saves a new configuration.
func (s *setup) write(text string) error {
	if err := safefile.MakeDir(filepath.Dir(s.path)); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	if err := safefile.Replace(s.path, []byte(text), true); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	s.wrote = true
	return nil
}

// keep reports that an existing configuration stays. ignored are further flags that it contradicts.
func (s *setup) keep(c config.Config, ignored ...string) {
	note := ""
	if flags := append(s.unheeded(c), ignored...); len(flags) > 0 {
		note = ", though " + strings.Join(flags, " and ") + " would have it otherwise: edit it, or delete it and repeat this"
	}
	s.say("configuration: %s is there, and stays as it is%s", s.path, note)
}

func (s *setup) say(format string, args ...any) { _, _ = fmt.Fprintf(s.out, format+"\n", args...) }

// ask fills in what a flag has not said.
func (s *setup) ask(what, flag string, value *string) error {
	if *value != "" {
		return nil
	}
	if s.asks {
		_, _ = fmt.Fprintf(s.out, "%s: ", what)
		line, err := s.in.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the answer: %w", err)
		}
		*value = strings.TrimSpace(line)
	}
	if *value == "" {
		return &configError{fmt.Errorf("not known: %s; say it with %s", what, flag)}
	}
	return nil
}

// takeBack removes a configuration with which the witness was not reached or gave no certificate: a wrong name in it
// would stay when the command is repeated with the right one.
func (s *setup) takeBack() error {
	if !s.wrote {
		return nil
	}
	if err := safefile.Remove(s.path); err != nil {
		return fmt.Errorf("take the configuration back: %w", err)
	}
	s.say("configuration: removed again, because this host got no certificate: correct the command and repeat it")
	return nil
}

// unheeded are the flags that a configuration which is there contradicts.
func (s *setup) unheeded(c config.Config) []string {
	var flags []string
	if s.host != "" && s.host != c.Host {
		flags = append(flags, "--host")
	}
	if len(s.witness) > 0 && !slices.Equal(endpoints(s.witness), c.Witness.Endpoints) {
		flags = append(flags, "--witness")
	}
	if dir := s.dataDir; dir != "" && !slices.ContainsFunc(c.Instances, func(i config.Instance) bool {
		return dataDir(i) == filepath.Clean(dir)
	}) {
		flags = append(flags, "--data-dir")
	}
	return flags
}

// endpoints are the addresses of the witness's nodes.
func endpoints(nodes []string) []string {
	var all []string
	for _, node := range nodes {
		all = append(all, sqlsetup.WithPort(strings.TrimSpace(node), "7401"))
	}
	return all
}

// dataDir is where an instance has its data.
func dataDir(i config.Instance) string {
	if i.Engine == config.EngineMariaDB {
		return i.MariaDB.DataDir
	}
	return i.Postgres.DataDir
}

// enroll gets a certificate, unless there is one.
func (s *setup) enroll(ctx context.Context, c config.Config) error {
	if _, err := os.Stat(c.TLS.Cert); err == nil {
		s.say("certificate: %s is there, and stays as it is", c.TLS.Cert)
		return nil
	}
	if err := s.certify(ctx, c); err != nil {
		return errors.Join(err, s.takeBack())
	}
	return nil
}

func (s *setup) certify(ctx context.Context, c config.Config) error {
	var token string
	if s.tokenFile != "" || !s.asks {
		var err error
		if token, err = readToken(s.in, s.tokenFile); err != nil {
			return err
		}
	}
	if token == "" && !s.asks {
		return &configError{fmt.Errorf("no token was read from %s: pass the output of \"witnessctl token create "+
			"--host %s\", or see why that command has failed", cmp.Or(s.tokenFile, "standard input"), c.Host)}
	}
	if err := s.ask("a token, as witnessctl token create --host "+c.Host+" prints it", "standard input or --token-file",
		&token); err != nil {
		return err
	}
	who, err := certificate.Enroll(ctx, c, token)
	if err != nil {
		return err
	}
	s.say("certificate: enrolled as %s", who.URI())
	return nil
}

// printChanges prints one short line for each kind of change.
func (s *setup) printChanges(done []engine.Mended) {
	var lines []string
	for _, m := range done {
		switch {
		case m.Err != nil:
			lines = append(lines, "FAILED: "+m.What+": "+engine.OneLine(m.Err.Error()))
		case s.verbose:
			lines = append(lines, m.What+": "+m.How)
		default:
			lines = append(lines, m.What)
		}
	}
	if len(lines) > 0 {
		s.say("database: made these changes:\n  - %s", strings.Join(slices.Compact(lines), "\n  - "))
	}
}
