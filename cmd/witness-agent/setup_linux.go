package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/disk"
	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/agent/memory"
	"github.com/witnessd/witnessd/cmd/session"
	"github.com/witnessd/witnessd/deploy"
)

// setup is one run of the command.
type setup struct {
	path, host, address, dataDir, partner, tokenFile string
	witness                                          []string
	mirror, setAside, start, verbose                 bool
	wrote                                            bool // the configuration, just now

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
		Long: `Prepare this host and its PostgreSQL or MariaDB server for a pair. The command
  - finds the server, and writes the agent's annotated configuration for it;
  - gets this host's certificate with a token ("witnessctl token create"), read from standard input;
  - repairs what "doctor --fix" can repair, which may reload the server but never restarts it;
  - enables and starts the agent, where systemd runs;
  - says what it did, and what is left for you.

With --mirror this host becomes the copy of its partner. A PostgreSQL server that is here already, such as the one that
Debian's package makes, is stopped and its data directory set aside (DATA_DIR.before-setup-TIME), if nobody has ever
kept anything in it. One with databases, tables or roles of somebody's is refused, unless --set-aside says that it
may go there too. Any of MariaDB is refused: you are told how to set it aside.

It asks for what it does not know, but only on a terminal. Repeat it as often as you like: a configuration or a
certificate that is there already stays as it is, and so does the database of a pair.`,
		Example: `  witnessctl token create --host db1 | ssh root@db1 witness-agent setup --witness w1,w2,w3 --partner db2
  witnessctl token create --host db2 | ssh root@db2 witness-agent setup --witness w1,w2,w3 --partner db1 --mirror`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s.in, s.out = bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout()
			if f, ok := cmd.InOrStdin().(*os.File); ok {
				_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
				s.asks = err == nil
			}
			return s.run(session.Within(cmd.Context()))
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
	return []*cobra.Command{cmd}
}

func (s *setup) run(ctx context.Context) error {
	c, err := s.configure()
	if err != nil {
		return err
	}
	if err := s.enroll(ctx, c); err != nil {
		return err
	}
	if err := s.ask("the other host of the pair", "--partner", &s.partner); err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(c.Instances[0].Listen())
	partner := withPort(s.partner, port)
	done, err := s.vacate(ctx, c, partner)
	if err == nil {
		done = append(done, prepare(ctx, c, partner)...)
	}
	s.printChanges(done)
	if err != nil {
		return err
	}
	if err := s.examine(ctx, c, partner); err != nil {
		return err
	}
	return s.begin(ctx)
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

// configure writes the configuration, or takes the one that is there.
func (s *setup) configure() (config.Config, error) {
	c, err := config.Load(s.path)
	if err == nil {
		note := ""
		if flags := s.unheeded(c); len(flags) > 0 {
			note = ", though " + strings.Join(flags, " and ") + " would have it otherwise: edit it, or delete it and repeat this"
		}
		s.say("configuration: %s is there, and stays as it is%s", s.path, note)
		return c, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return c, &configError{err}
	}
	database, err := s.database()
	if err != nil {
		return c, err
	}
	text, err := s.text(database)
	if err != nil {
		return c, err
	}
	if c, err = config.Parse([]byte(text)); err != nil {
		return c, &configError{fmt.Errorf("what was said makes no configuration: %w", err)}
	}
	if err := disk.MakeDir(filepath.Dir(s.path)); err != nil {
		return c, fmt.Errorf("write the configuration: %w", err)
	}
	if err := disk.Replace(s.path, []byte(text), true); err != nil {
		return c, fmt.Errorf("write the configuration: %w", err)
	}
	s.say("configuration: wrote %s, for the database in %s", s.path, dataDir(database))
	c.File, s.wrote = s.path, true
	return c, nil
}

// takeBack removes a configuration with which the witness was not reached or gave no certificate: a wrong name in it
// would stay when the command is repeated with the right one.
func (s *setup) takeBack() error {
	if !s.wrote {
		return nil
	}
	if err := disk.Remove(s.path); err != nil {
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
		all = append(all, withPort(strings.TrimSpace(node), "7401"))
	}
	return all
}

// findDatabases looks for the databases on this host that a pair can be made of, PostgreSQL's first.
func findDatabases() ([]config.Instance, error) {
	clusters, err := postgres.Find()
	if err != nil {
		return nil, err
	}
	var found []config.Instance
	for _, c := range clusters {
		found = append(found, config.Instance{Engine: config.EnginePostgres, Postgres: c})
	}
	servers, err := mariadb.Find()
	for _, c := range servers {
		found = append(found, config.Instance{Engine: config.EngineMariaDB, MariaDB: c})
	}
	if len(found) > 0 {
		err = nil // What is wrong with a MariaDB that nobody means is not for this command to say.
	}
	return found, err
}

// dataDir is where an instance has its data.
func dataDir(i config.Instance) string {
	if i.Engine == config.EngineMariaDB {
		return i.MariaDB.DataDir
	}
	return i.Postgres.DataDir
}

// database is the one that is meant.
func (s *setup) database() (config.Instance, error) {
	found, err := s.find()
	if err != nil {
		return config.Instance{}, err
	}
	// A MariaDB beside PostgreSQL, such as that of some other program, is meant only by who names it.
	if s.dataDir == "" && len(found) > 0 && found[0].Engine == config.EnginePostgres {
		found = slices.DeleteFunc(found, func(i config.Instance) bool { return i.Engine != config.EnginePostgres })
	}
	var dirs []string
	for _, i := range found {
		if dataDir(i) == filepath.Clean(s.dataDir) {
			return i, nil
		}
		dirs = append(dirs, dataDir(i))
	}
	switch {
	case len(found) == 0:
		return config.Instance{}, errors.New("no database of PostgreSQL or MariaDB was found on this host: install the " +
			"server and make a database (Debian's packages do both), also on the host that becomes the mirror")
	case s.dataDir != "":
		return config.Instance{}, &configError{fmt.Errorf("no database is in %s; there are %s", s.dataDir,
			strings.Join(dirs, ", "))}
	case len(found) > 1:
		if err := s.ask("which database, of "+strings.Join(dirs, ", "), "--data-dir", &s.dataDir); err != nil {
			return config.Instance{}, err
		}
		return s.database()
	}
	return found[0], nil
}

// text is the annotated configuration, filled in.
func (s *setup) text(database config.Instance) (string, error) {
	if s.host == "" {
		name, err := os.Hostname()
		if err != nil {
			return "", fmt.Errorf("ask for this host's name: %w", err)
		}
		s.host, _, _ = strings.Cut(name, ".")
	}
	nodes := strings.Join(s.witness, ",")
	if err := s.ask("the witness's nodes, separated by commas", "--witness", &nodes); err != nil {
		return "", err
	}
	var quoted []string
	for _, endpoint := range endpoints(strings.Split(nodes, ",")) {
		quoted = append(quoted, strconv.Quote(endpoint))
	}
	address := cmp.Or(s.address, s.host)
	_, port, _ := net.SplitHostPort(database.Listen())
	values := map[string]string{
		"host": strconv.Quote(s.host), "witness.endpoints": "[" + strings.Join(quoted, ", ") + "]",
		"link.advertise": strconv.Quote(net.JoinHostPort(address, "7412")),
	}
	p, m, example := database.Postgres, database.MariaDB, deploy.AgentConfig
	keys := map[string]string{
		"data_dir": p.DataDir, "config_file": p.ConfigFile, "log_file": p.LogFile, "socket_dir": p.SocketDir,
		"os_user": p.OSUser, "replication_passfile": p.ReplicationPassfile,
	}
	if database.Engine == config.EngineMariaDB {
		example = deploy.MariaDBConfig
		keys = map[string]string{"data_dir": m.DataDir, "socket": m.Socket, "os_user": m.OSUser}
	}
	keys["listen"], keys["advertise"] = database.Listen(), net.JoinHostPort(address, port)
	for key, value := range keys {
		values["instances."+database.Engine+"."+key] = strconv.Quote(value)
	}
	return deploy.Fill(example, values)
}

// withPort adds a port to an address that has none.
func withPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), port)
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

// copied is the instance that becomes the copy: the one whose data were named, or the only one there is. To take the
// data of another would end a service that nobody spoke of.
func (s *setup) copied(c config.Config) (config.Instance, error) {
	if s.dataDir == "" && len(c.Instances) == 1 {
		return c.Instances[0], nil
	}
	var dirs []string
	for _, i := range c.Instances {
		if s.dataDir != "" && filepath.Clean(dataDir(i)) == filepath.Clean(s.dataDir) {
			return i, nil
		}
		dirs = append(dirs, dataDir(i))
	}
	return config.Instance{}, &configError{fmt.Errorf("%s has instances in %s; say with --data-dir which of them "+
		"becomes the copy", s.path, strings.Join(dirs, ", "))}
}

// vacate makes room for the copy of the partner, unless the instance is in a pair already.
func (s *setup) vacate(ctx context.Context, c config.Config, partner string) ([]engine.Mended, error) {
	if !s.mirror {
		return nil, nil
	}
	i, err := s.copied(c)
	if err != nil {
		return nil, err
	}
	if file, known, err := memory.In(c.StateDir, c.RunDir).Epoch(i.Name).Load(); err != nil {
		return nil, err
	} else if known {
		s.say("database: it belongs to pair %s already, and stays as it is", file.Name)
		return nil, nil
	}
	switch i.Engine {
	case config.EnginePostgres:
		return postgres.Vacate(ctx, i.Postgres, partner, s.setAside)
	case config.EngineMariaDB:
		return nil, mariadb.Vacant(i.MariaDB)
	default:
		return nil, &configError{fmt.Errorf("--mirror is for PostgreSQL and MariaDB, and instance %s is %s", i.Name,
			i.Engine)}
	}
}

// prepareTimeout bounds the changes to one instance, so that a database which hangs does not hang the command.
const prepareTimeout = time.Minute

// prepare gives each instance what a pair needs and returns the changes. What fails is left to examine, which tries
// it again and reports it with a remedy.
func prepare(ctx context.Context, c config.Config, partner string) (done []engine.Mended) {
	for _, i := range c.Instances {
		examiner, err := i.Examiner()
		if err != nil || examiner == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		changes := examiner.Mend(ctx, partner, false)
		cancel()
		examiner.Close()
		done = append(done, slices.DeleteFunc(changes, func(m engine.Mended) bool { return m.Err != nil })...)
	}
	return done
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

// examine runs the doctor, and prints what is left for the administrator.
func (s *setup) examine(ctx context.Context, c config.Config, partner string) error {
	var left []doctor.Finding
	bad, alone := false, false
	for _, f := range doctor.Examine(ctx, c, doctor.Options{Fix: true, Partners: map[string]string{"": partner}}) {
		switch {
		case strings.HasSuffix(f.Check, ": partner") && f.Result != doctor.Good && !s.mirror:
			alone = true // As long as that host is not prepared.
		case f.Result != doctor.Good:
			left = append(left, f)
			bad = bad || f.Result == doctor.Bad
		case strings.HasSuffix(f.Check, ": fixed"):
			left = append(left, f) // It has succeeded at the second attempt.
		}
	}
	if err := printTable(s.out, left); err != nil {
		return err
	}
	if bad {
		return errors.New("this host is not ready: fix what is marked BAD, then repeat this command")
	}
	s.say("this host is ready")
	if alone {
		s.say("next: prepare %s with this command, --mirror and a token of its own", s.partner)
	}
	return nil
}

// begin has systemd start the agent, now and at boot, where systemd runs.
func (s *setup) begin(ctx context.Context) error {
	const command = "systemctl enable --now witness-agent"
	if _, err := os.Stat("/run/systemd/system"); !s.start || err != nil {
		s.say("next: start the agent (%s)", command)
		return nil //nolint:nilerr // Another one starts it.
	}
	// Debian's units go by start.conf, which may have changed.
	for _, line := range []string{"systemctl daemon-reload", command} {
		words := strings.Fields(line)
		if out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("start the agent: %s: %w: %s", line, err, engine.OneLine(string(out)))
		}
	}
	s.say("the agent is started, now and at each boot")
	return nil
}
