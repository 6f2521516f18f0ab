package lab

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/workload"
)

// engineKit adapts a database engine to the fleet.
type engineKit interface {
	// initDatabase creates a new database for the host; it leaves nothing running.
	initDatabase(ctx context.Context) error
	// configSection is the engine's part of the agent's configuration, indented for an instance.
	configSection() string
	// serverPID is the main process.
	serverPID() (int, error)
}

// queryKit is implemented by engines that run the whole workload. Their servers identify themselves, so their clients
// can run anywhere and use several addresses or gates.
type queryKit interface {
	openSession(ctx context.Context, client *Client) (workload.Session, error)
	// openOwnerSession connects to this host with the account that installs and verifies the workload.
	openOwnerSession(ctx context.Context) (workload.Session, error)
}

// rowKit is implemented by the other engines, whose clients only insert rows.
type rowKit interface {
	connect(ctx context.Context) (conn, error)
}

// pairingKit is implemented by engines whose replication an administrator must set up.
type pairingKit interface {
	pairWith(ctx context.Context, mirror engineKit) error
}

// resumeKit is implemented by engines that need an administrator to rejoin a lost primary.
type resumeKit interface {
	resume(ctx context.Context) error
}

// Resume runs the manual step, if the engine has one, on a new primary after the old one's host returns.
func (h *Host) Resume(ctx context.Context) error {
	if k, ok := h.engine.(resumeKit); ok {
		return k.resume(ctx)
	}
	return nil
}

// MirrorsReadable reports whether clients can read from a mirror.
func (f *Fleet) MirrorsReadable() bool { return !f.opts.sqlServer() }

// conn is a client's connection to one host's database, primary or not.
type conn interface {
	// insertRow stores the row and returns nil only if the database acknowledged it.
	insertRow(ctx context.Context, row int64) error
	// readRows returns all rows.
	readRows(ctx context.Context) (map[int64]bool, error)
	close()
}

func newKit(engine string, h *Host) (engineKit, error) {
	switch engine {
	case "demo":
		return &demoKit{h: h}, nil
	case "postgres":
		bin, err := postgrestest.Binaries()
		if h.fleet.version != "" {
			bin, err = postgrestest.BinariesOf(h.fleet.version)
		}
		if err != nil {
			return nil, err
		}
		bin = cmp.Or(h.Made.BinDir, bin)
		k := &postgresKit{h: h, bin: bin, own: bin}
		if h.clock != nil {
			k.own = filepath.Join(h.dir, "programs")
			err = h.clock.steppedPrograms(k.own, "postgres", h.fleet.clockLibrary, filepath.Join(bin, "*"))
		}
		return k, err
	case "sqlserver-mirroring", "sqlserver-ag":
		return newSQLServerKit(engine, h)
	case "mariadb":
		return newMariaDBKit(h)
	default:
		return nil, fmt.Errorf("engine %q must be demo, postgres, mariadb, sqlserver-mirroring or sqlserver-ag", engine)
	}
}

type demoKit struct{ h *Host }

func (k *demoKit) dataDir() string { return filepath.Join(k.h.dir, "data") }

func (k *demoKit) initDatabase(ctx context.Context) error {
	return runCommand(exec.CommandContext(ctx, filepath.Join(k.h.fleet.bin, "demodb"), "init", "--dir", k.dataDir()))
}

func (k *demoKit) configSection() string {
	return fmt.Sprintf("    engine: demo\n    demo:\n      data_dir: %s\n      listen: %s\n", k.dataDir(), k.h.Database)
}

func (k *demoKit) serverPID() (int, error) { return programBelow(k.h.dir, "demodb") }

func (k *demoKit) connect(ctx context.Context) (conn, error) {
	c, err := k.h.fleet.outside.dial(ctx, "tcp", k.h.Database)
	if err != nil {
		return nil, err
	}
	return &demoConn{conn: c, lines: bufio.NewScanner(c)}, nil
}

// demoConn is a connection that uses demodb's line protocol.
type demoConn struct {
	conn  net.Conn
	lines *bufio.Scanner
}

// request sends a line and returns the response lines before the terminator last.
func (c *demoConn) request(ctx context.Context, line, last string) ([]string, error) {
	defer context.AfterFunc(ctx, func() { _ = c.conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err := fmt.Fprintln(c.conn, line); err != nil {
		return nil, err
	}
	var answers []string
	for {
		if !c.lines.Scan() {
			return nil, errors.Join(errors.New("demodb hung up"), c.lines.Err())
		}
		switch answer := c.lines.Text(); {
		case answer == last:
			return answers, nil
		case strings.HasPrefix(answer, "ERR"):
			return nil, errors.New(answer)
		default:
			answers = append(answers, answer)
		}
	}
}

func (c *demoConn) insertRow(ctx context.Context, row int64) error {
	_, err := c.request(ctx, fmt.Sprintf("SET %d x", row), "OK")
	return err
}

func (c *demoConn) readRows(ctx context.Context) (map[int64]bool, error) {
	keys, err := c.request(ctx, "KEYS", "END")
	found := map[int64]bool{}
	for _, key := range keys {
		n, err := strconv.ParseInt(strings.TrimPrefix(key, "KEY "), 10, 64)
		if err != nil {
			return nil, err
		}
		found[n] = true
	}
	return found, err
}

func (c *demoConn) close() { _ = c.conn.Close() }

type postgresKit struct {
	h   *Host
	bin string // PostgreSQL's programs
	own string // the same for the host's agent, with the host's clock if it has one
}

func (k *postgresKit) dataDir() string {
	return filepath.Join(k.h.dataDir(), cmp.Or(k.h.Made.clusterDir(), "data"))
}

func (k *postgresKit) initDatabase(ctx context.Context) error {
	if err := k.createDirs(); err != nil {
		return err
	}
	o := k.initOptions()
	if k.h.Made.LogApart || k.h.Made.Archive || k.h.wal != nil {
		k.h.useCache = false // the database has paths of this fleet
	}
	err := k.h.fillData(k.dataDir(), fmt.Sprint(o.BinDir, o.InitArgs, o.Settings), func(dir string) error {
		o.DataDir = dir
		return postgrestest.InitPrimary(ctx, o)
	})
	if err != nil || k.h.space == nil {
		return err
	}
	// The mirror's database is a clone and has the same file.
	rules := []string{"host all all " + subnet + " trust", "host replication all " + subnet + " trust"}
	return appendLines(filepath.Join(k.dataDir(), "pg_hba.conf"), rules)
}

// initOptions returns the options for a new database. On a small disk, WAL segments are small and never recycled;
// otherwise a full disk would go unnoticed while the mirror keeps up.
func (k *postgresKit) initOptions() postgrestest.Options {
	o := postgrestest.Options{BinDir: k.bin, DataDir: k.dataDir(), Settings: k.h.Made.Settings}
	room := k.h.fleet.opts.DiskMB
	if wal := k.h.fleet.opts.WalMB; wal > 0 || k.h.Made.LogApart {
		room = max(room, wal)
		o.InitArgs = append(o.InitArgs, "--waldir="+filepath.Join(k.h.walDir(), "pg_wal"))
	}
	if room > 0 || k.h.Made.SmallSegments {
		o.InitArgs = append(o.InitArgs, "--wal-segsize=1")
	}
	if room > 0 {
		o.Settings = map[string]string{"min_wal_size": "4MB", "max_wal_size": fmt.Sprintf("%dMB", max(8, room/4)),
			"wal_recycle": "off"}
	}
	return o
}

// createDirs creates the directories that the database's user writes to.
func (k *postgresKit) createDirs() error {
	dirs := []string{k.h.dataDir(), k.h.walDir(), k.socketDir(), k.h.Path(LogDir)}
	if version := k.h.Made.Version; version != "" {
		for _, top := range []string{k.h.dataDir(), k.h.Path(ConfigDir)} {
			dirs = append(dirs, top, filepath.Join(top, "postgresql"), filepath.Join(top, "postgresql", version))
		}
	}
	for _, dir := range dirs {
		if err := postgrestest.OwnDir(dir, postgrestest.OSUser()); err != nil {
			return err
		}
	}
	return nil
}

func (k *postgresKit) socketDir() string { return k.h.Path(SocketDir) }

func (k *postgresKit) configSection() string {
	// The mirror's directories are made here because only it is never initialized.
	_ = k.createDirs()
	listen, advertise, more := k.h.Database, k.h.Database, ""
	if k.h.space != nil {
		listen = "0.0.0.0:" + k.h.databasePort() // also 127.0.0.1, like many real servers
	}
	if k.h.Made.TwoAddresses {
		advertise = k.h.Name + ":" + k.h.databasePort()
	}
	if k.h.Made.Outside {
		more = fmt.Sprintf("      config_file: %s\n", filepath.Join(k.configDir(), "postgresql.conf"))
	}
	if k.h.Made.Separate {
		more += fmt.Sprintf("      log_file: %s\n", k.h.serverLog())
	}
	return fmt.Sprintf("    engine: postgres\n    postgres:\n      bin_dir: %s\n      data_dir: %s\n"+
		"      listen: %s\n      advertise: %s\n      socket_dir: %s\n      os_user: %s\n%s",
		k.own, k.dataDir(), listen, advertise, k.socketDir(), postgrestest.OSUser(), more)
}

func (k *postgresKit) serverPID() (int, error) {
	raw, err := os.ReadFile(filepath.Join(k.dataDir(), "postmaster.pid"))
	if err != nil {
		return 0, err
	}
	first, _, _ := strings.Cut(string(raw), "\n")
	return strconv.Atoi(strings.TrimSpace(first))
}

func (k *postgresKit) openOwnerSession(ctx context.Context) (workload.Session, error) {
	config, err := k.h.administratorConfig()
	if err != nil {
		return nil, err
	}
	return workload.ConnectPostgres(ctx, config)
}

func postgresConfig(from *namespace, addresses ...string) (*pgconn.Config, error) {
	var hosts, ports []string
	for _, a := range addresses {
		host, port, err := net.SplitHostPort(a)
		if err != nil {
			return nil, err
		}
		hosts, ports = append(hosts, host), append(ports, port)
	}
	config, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=%s user=postgres dbname=postgres sslmode=disable",
		strings.Join(hosts, ","), strings.Join(ports, ",")))
	if err != nil {
		return nil, err
	}
	config.DialFunc = namespaceDialer{from}.DialContext
	return config, nil
}

func closePostgres(c *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = c.Close(ctx)
}
