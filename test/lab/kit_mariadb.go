package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/workload"
)

// mariadbKit is a MariaDB server, with an option file of its own.
type mariadbKit struct {
	h    *Host
	base string // folder with MariaDB's bin and share
	bin  string // the programs for the host's agent, where they are not the installed ones
}

func newMariaDBKit(h *Host) (*mariadbKit, error) {
	base, err := mariadbtest.BaseOf(cmp.Or(h.fleet.version, os.Getenv(mariadbtest.VersionVariable)))
	if err != nil {
		return nil, err
	}
	k := &mariadbKit{h: h, base: base}
	if base != "/usr" {
		k.bin = filepath.Join(base, "bin")
	}
	if h.clock != nil {
		k.bin = filepath.Join(h.dir, "programs")
		var programs []string
		for _, pattern := range []string{"sbin/mariadbd", "bin/mariadb", "bin/mariadb-*", "bin/mbstream",
			"bin/my_print_defaults"} {
			programs = append(programs, filepath.Join(base, pattern))
		}
		if err := h.clock.steppedPrograms(k.bin, "mariadbd", h.fleet.clockLibrary, programs...); err != nil {
			return nil, err
		}
	}
	// The mirror's directories are made here too, because only it is never initialized.
	dirs := []Directory{DataDir, SocketDir}
	var options []string
	if h.Made.Separate {
		dirs = append(dirs, WALDir, LogDir, ConfigDir)
		options = []string{
			"tmpdir=" + h.Path(TempDir), "log_bin=" + filepath.Join(h.Path(WALDir), "binlog"),
			"relay_log=" + filepath.Join(h.Path(WALDir), "relay"),
		}
	}
	for _, d := range dirs {
		if err := mariadbtest.OwnDir(h.Path(d)); err != nil {
			return nil, err
		}
	}
	return k, mariadbtest.OptionFile(k.optionFile(), base, options...)
}

func (k *mariadbKit) dataDir() string    { return filepath.Join(k.h.dataDir(), "data") }
func (k *mariadbKit) socketPath() string { return k.h.MariaDBSocket() }

// MariaDBSocket returns where an administrator on the host connects to its MariaDB.
func (h *Host) MariaDBSocket() string { return filepath.Join(h.Path(SocketDir), "mariadb.sock") }

func (k *mariadbKit) optionFile() string {
	if k.h.Made.Separate {
		return filepath.Join(k.h.Path(ConfigDir), "mariadb.cnf")
	}
	return filepath.Join(k.h.dir, "mariadb.cnf")
}

func (k *mariadbKit) initDatabase(ctx context.Context) error {
	return k.h.fillData(k.dataDir(), k.base, func(dir string) error { return mariadbtest.Init(ctx, k.base, dir) })
}

func (k *mariadbKit) configSection() string {
	listen := k.h.Database
	if k.h.space != nil {
		listen = "0.0.0.0:" + k.h.databasePort() // also 127.0.0.1, like many real servers
	}
	text := fmt.Sprintf("    engine: mariadb\n    mariadb:\n      data_dir: %s\n      config_file: %s\n      listen: %s\n"+
		"      advertise: %s\n      socket: %s\n      os_user: %s\n      user: %s\n", k.dataDir(), k.optionFile(), listen,
		k.h.Database, k.socketPath(), mariadbtest.OSUser(), mariadbtest.Administrator())
	if k.h.Made.Separate {
		text += fmt.Sprintf("      log_file: %s\n", k.h.serverLog())
	}
	if k.h.Made.MirrorSync != "" {
		text += fmt.Sprintf("      mirror_sync: %s\n", k.h.Made.MirrorSync)
	}
	if k.bin != "" {
		text += fmt.Sprintf("      bin_dir: %s\n", k.bin)
	}
	return text
}

func (k *mariadbKit) serverPID() (int, error) { return programBelow(k.h.dir, "mariadbd") }

// clientCommand prepares one of MariaDB's client programs, as an administrator runs it on the host.
func (k *mariadbKit) clientCommand(ctx context.Context, program, arg string) *exec.Cmd {
	path := filepath.Join(k.base, "bin", program)
	return exec.CommandContext(ctx, path, "--no-defaults", "--socket="+k.socketPath(), arg)
}

func (k *mariadbKit) openOwnerSession(ctx context.Context) (workload.Session, error) {
	return dialMariaDB(ctx, k.h.fleet.outside, k.h.Database)
}

// openSession tries several addresses in their order, as MariaDB's connectors do, until a server accepts writes.
func (k *mariadbKit) openSession(ctx context.Context, client *Client) (workload.Session, error) {
	from := client.outside
	if client.Place.On != nil {
		from = client.Place.On.space
	}
	if len(client.To) == 1 {
		return dialMariaDB(ctx, from, client.To[0])
	}
	var errs []error
	for _, address := range client.To {
		s, err := writableMariaDB(ctx, from, address)
		if err == nil {
			return s, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// dialMariaDB connects from inside a namespace, and waits for a greeting for as long as ctx lets it.
func dialMariaDB(ctx context.Context, from *namespace, address string) (workload.Session, error) {
	config := mysql.NewConfig()
	config.User, config.DBName, config.Net, config.Addr = mariadbtest.Client, mariadbtest.Client, "tcp", address
	config.DialFunc = namespaceDialer{from}.DialContext
	return workload.ConnectMariaDB(ctx, config)
}

// writableMariaDB connects to a server that is not a mirror.
func writableMariaDB(ctx context.Context, from *namespace, address string) (workload.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, multiHostTimeout)
	defer cancel()
	s, err := dialMariaDB(ctx, from, address)
	if err != nil {
		return nil, err
	}
	rows, err := s.Query(ctx, "SELECT @@read_only")
	if err == nil && rows[0][0] != "0" {
		err = fmt.Errorf("%s is read-only", address)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
