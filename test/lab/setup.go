package lab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/postgrestest"
)

// Setup describes how a pair's PostgreSQL was set up before the agent was installed. The zero value is a stopped,
// freshly initialized database.
type Setup struct {
	// Settings go into postgresql.conf on the host with the data, and so into its clone. With Outside they are
	// written on both hosts.
	Settings map[string]string
	// Outside keeps each host's configuration outside the data directory, as Debian does.
	Outside bool
	// Version puts the data, and with Outside the configuration, into directories named postgresql/VERSION/main.
	Version string
	// BinDir is the agents' bin_dir; "" is that of the version under test.
	BinDir string
	// SmallSegments makes WAL segments 1 MB instead of 16 MB.
	SmallSegments bool
	// LogApart makes pg_wal a symlink to another directory.
	LogApart bool
	// Archive gives both hosts a shared WAL archive. ArchiveTakes is the delay per archived file.
	Archive      bool
	ArchiveTakes time.Duration
	// Running starts the server before the agent, which adopts it.
	Running bool
	// TwoAddresses advertises each host by a name with two addresses, the first unreachable.
	TwoAddresses bool

	// The remaining fields also work with MariaDB.

	// Site is the host's place.site. For a host that has one, Start after Kill looks like a new boot.
	Site string
	// Template is a stopped server's data directory, which is copied instead of initializing a new one.
	Template string
	// Separate keeps each [Directory] apart from the others on both hosts. PostgreSQL's configuration is apart only with
	// Outside, and its WAL only if that is the OwnDisk.
	Separate bool
	// OwnDisk puts one directory on a file system of its own, for FillDisk, DiskReadOnly and DiskUnreadable.
	OwnDisk Directory
	// Lines are added to the configuration file of each host before its first start. With PostgreSQL they need Outside.
	Lines [2][]string

	// MirrorSync is MariaDB's mirror_sync; "" is the default.
	MirrorSync string

	// Edition is that of a fake SQL Server, Standard or Enterprise; "" is Enterprise. No other field applies to one.
	Edition string
}

// clusterDir returns the versioned part of a cluster's paths, or "".
func (s Setup) clusterDir() string {
	if s.Version == "" {
		return ""
	}
	return filepath.Join("postgresql", s.Version, "main")
}

// configDir returns the directory of postgresql.conf and pg_hba.conf.
func (k *postgresKit) configDir() string {
	if k.h.Made.Outside {
		return filepath.Join(k.h.Path(ConfigDir), k.h.Made.clusterDir())
	}
	return k.dataDir()
}

// moveOutside moves initdb's configuration files to Debian's layout. The mirror's host, which never runs initdb,
// gets copies.
func (k *postgresKit) moveOutside(hosts []*Host) error {
	for _, name := range []string{"postgresql.conf", "pg_hba.conf", "pg_ident.conf"} {
		text, err := os.ReadFile(filepath.Join(k.dataDir(), name))
		if err != nil {
			return err
		}
		for _, h := range hosts {
			own := h.engine.(*postgresKit)
			if err := postgrestest.OwnDir(own.configDir(), postgrestest.OSUser()); err != nil {
				return err
			}
			all := string(text)
			if name == "postgresql.conf" {
				all += fmt.Sprintf("data_directory = '%s'\nhba_file = '%s/pg_hba.conf'\nident_file = '%s/pg_ident.conf'\n",
					own.dataDir(), own.configDir(), own.configDir())
			}
			if err := own.writeFile(filepath.Join(own.configDir(), name), all); err != nil {
				return err
			}
		}
		if err := os.Remove(filepath.Join(k.dataDir(), name)); err != nil {
			return err
		}
	}
	return nil
}

// separateWAL moves the WAL of both hosts to WALDir. A clone into an empty directory would keep its WAL among its data,
// so the mirror starts as a copy made by hand.
func (k *postgresKit) separateWAL(mirror *postgresKit) error {
	err := errors.Join(run("cp", "-a", k.dataDir(), mirror.dataDir()),
		mirror.writeFile(filepath.Join(mirror.dataDir(), "standby.signal"), ""))
	for _, one := range []*postgresKit{k, mirror} {
		link, target := filepath.Join(one.dataDir(), "pg_wal"), filepath.Join(one.h.walDir(), "pg_wal")
		err = errors.Join(err, run("mv", link, target), os.Symlink(target, link))
	}
	return err
}

// writeFile creates a file owned by the database's user.
func (k *postgresKit) writeFile(path, text string) error {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	return chownLike(path, filepath.Dir(path))
}

// chownLike gives a file to the owner of another.
func chownLike(path, other string) error {
	info, err := os.Stat(other)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return os.Chown(path, int(owner.Uid), int(owner.Gid))
}

// run runs one of PostgreSQL's programs on the host as the database's user.
func (k *postgresKit) run(ctx context.Context, program string, args ...string) error {
	cmd := k.command(ctx, program, args...)
	// Use files, because the server that pg_ctl starts would keep a pipe open.
	out, err := os.CreateTemp(k.h.dir, program)
	if err != nil {
		return err
	}
	defer os.Remove(out.Name()) //nolint:errcheck // it goes with the fleet
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	err = k.h.space.runInside(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		reply, _ := os.ReadFile(out.Name())
		return fmt.Errorf("%s on %s: %w: %s", program, k.h.Name, err, reply)
	}
	return nil
}

// command returns one of PostgreSQL's binaries, to be run as the server's user.
func (k *postgresKit) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	args = append([]string{"--reuid", postgrestest.OSUser(), "--regid", postgrestest.OSUser(), "--init-groups",
		filepath.Join(k.own, program)}, args...)
	cmd := exec.CommandContext(ctx, "setpriv", args...)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8"}
	return cmd
}

// resumeReplay uses the Unix socket, because the fence admits no client to a standby that is not replicating.
func (k *postgresKit) resumeReplay(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	out, err := k.command(ctx, "psql", "-Xw", "-h", k.socketDir(), "-p", k.h.databasePort(), "-U", "postgres",
		"-c", "select pg_wal_replay_resume()").CombinedOutput()
	if err != nil { // The server may have been stopped or promoted, which also ends the pause.
		k.h.fleet.logf("resume replay on %s: %v: %s", k.h.Name, err, out)
	}
}

// StartServer starts the host's PostgreSQL as an administrator does, without the agent. Settings are NAME=VALUE.
func (h *Host) StartServer(ctx context.Context, settings ...string) error {
	k, err := h.requirePostgres()
	if err != nil {
		return err
	}
	settings = append([]string{"listen_addresses=*", "port=5432", "unix_socket_directories=" + k.socketDir()}, settings...)
	options := "-c '" + strings.Join(settings, "' -c '") + "'"
	return k.run(ctx, "pg_ctl", "-D", k.configDir(), "-l", k.dataDir()+".log", "-w", "-o", options, "start")
}

// StopServer stops the host's PostgreSQL or MariaDB as an administrator does, behind the agent's back.
func (h *Host) StopServer(ctx context.Context) error {
	if k, ok := h.engine.(*mariadbKit); ok {
		return runCommand(k.clientCommand(ctx, "mariadb-admin", "shutdown"))
	}
	k, err := h.requirePostgres()
	if err != nil {
		return err
	}
	return k.run(ctx, "pg_ctl", "-D", k.dataDir(), "-m", "fast", "-w", "stop")
}

func (h *Host) requirePostgres() (*postgresKit, error) {
	k, ok := h.engine.(*postgresKit)
	if !ok || h.space == nil {
		return nil, errors.New("this needs engine postgres and namespaces")
	}
	return k, nil
}

// deadAddress is an unused address in the fleet's subnet.
const deadAddress = "10.77.255.250"

// writeHostsFiles maps each host's name to a dead address and its real one.
func writeHostsFiles(hosts []*Host) error {
	var text strings.Builder
	text.WriteString("127.0.0.1 localhost\n")
	for _, h := range hosts {
		fmt.Fprintf(&text, "%s %s\n%s %s\n", deadAddress, h.Name, h.space.address, h.Name)
	}
	for _, h := range hosts {
		if err := os.WriteFile(h.hostsFile(), []byte(text.String()), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// archiveDir returns the pair's shared WAL archive.
func (p *Pair) archiveDir() string { return filepath.Join(p.Hosts[0].fleet.dir, p.Name+"-archive") }

func (p *Pair) restoreCommand() string { return fmt.Sprintf("cp %s/%%f %%p", p.archiveDir()) }

// AddToArchive puts a file into the pair's archive.
func (p *Pair) AddToArchive(name, text string) error {
	k, err := p.Hosts[0].requirePostgres()
	if err != nil {
		return err
	}
	return k.writeFile(filepath.Join(p.archiveDir(), name), text)
}

// makeArchive creates the pair's archive, and the settings of its database for it.
func (p *Pair) makeArchive() error {
	own := &p.Hosts[0].Made
	own.Settings = maps.Clone(own.Settings)
	if own.Settings == nil {
		own.Settings = map[string]string{}
	}
	own.Settings["archive_mode"] = "on"
	// Never overwrite an archived file; an identical one counts as success.
	own.Settings["archive_command"] = fmt.Sprintf(
		"sleep %[2]g; cmp -s %%p %[1]s/%%f || { test ! -f %[1]s/%%f && cp %%p %[1]s/%%f; }",
		p.archiveDir(), own.ArchiveTakes.Seconds())
	own.Settings["restore_command"] = p.restoreCommand()
	return postgrestest.OwnDir(p.archiveDir(), postgrestest.OSUser())
}

func (h *Host) hostsFile() string { return filepath.Join(h.dir, "hosts") }

// HasServer reports whether there is a server on the host's data, or was until it was killed.
func (h *Host) HasServer() bool {
	_, err := h.engine.serverPID()
	return err == nil
}

// Backup copies the host's running database to a new machine without an agent, and starts nothing there.
func (h *Host) Backup(ctx context.Context, name string) (*Host, error) {
	there, err := h.fleet.NewHost(name)
	if err != nil {
		return nil, err
	}
	k, err := there.requirePostgres()
	if err != nil {
		return nil, err
	}
	err = k.run(ctx, "pg_basebackup", "-h", h.space.address.String(), "-U", "postgres", "-D", k.dataDir(), "-c", "fast")
	return there, err
}

// Replay starts a backup as a standby that restores only from the pair's archive.
func (p *Pair) Replay(ctx context.Context, backup *Host) error {
	k, err := backup.requirePostgres()
	if err != nil {
		return err
	}
	if err := k.writeFile(filepath.Join(k.dataDir(), "standby.signal"), ""); err != nil {
		return err
	}
	return backup.StartServer(ctx, "restore_command="+p.restoreCommand(), "primary_conninfo=", "primary_slot_name=",
		"recovery_target_timeline=latest", "archive_mode=off", "hot_standby=on")
}
