//go:build linux

package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// minMajor is the oldest supported major version.
const minMajor = 15

func (x *examiner) checkPrograms(ctx context.Context, data engine.Data) {
	const name = "programs"
	version, err := x.programVersion(ctx)
	major := instance.MajorOf(version)
	if err != nil || major < minMajor {
		x.Bad(name, "install PostgreSQL 15 or later, and set bin_dir", "postgres in %s is %q %v", x.BinDir(), version, err)
		return
	}
	if data == engine.DataPresent || data == engine.DataIncomplete {
		text, err := os.ReadFile(x.Path("PG_VERSION"))
		if of := strings.TrimSpace(string(text)); err == nil && of != strconv.Itoa(major) {
			x.Bad(name, "set bin_dir to the binaries of version "+of, "%s is version %s, but the data is version %s",
				x.BinDir(), version, of)
			return
		}
	}
	x.Good(name, "PostgreSQL %s in %s", version, x.BinDir())
}

// programVersion returns the version of the programs in bin_dir, such as "15.4".
func (x *examiner) programVersion(ctx context.Context) (string, error) {
	out, err := x.Output(ctx, "postgres", "--version")
	fields := strings.Fields(out) // postgres (PostgreSQL) 15.4 (Debian ...)
	if err != nil || len(fields) < 3 {
		return "", errors.Join(err, errors.New("it does not report its version"))
	}
	return fields[2], nil
}

func (x *examiner) checkDirectories(data engine.Data, why string) {
	dir := x.Cfg.DataDir
	parent := filepath.Dir(x.Cfg.DataDir)
	switch data {
	case engine.DataPresent:
		x.Good("data", "a database is in %s", dir)
	case engine.DataEmpty:
		x.Good("data", "%s is empty: it can become a mirror", dir)
	case engine.DataUnknown, engine.DataIncomplete:
		x.Bad("data", "see the message", "%s", why)
	}
	var own, above unix.Stat_t
	mounted := unix.Stat(dir, &own) == nil && unix.Stat(parent, &above) == nil && own.Dev != above.Dev
	switch {
	case mounted:
		x.Bad("data directory", "move the data to a directory below the mount point, and set data_dir to that",
			"%s is a mount point, so a clone cannot replace it", dir)
	case unix.Access(parent, unix.W_OK) != nil:
		x.Bad("data directory", "make it writable for the agent: a clone is created there and then replaces data_dir",
			"%s cannot be written to", parent)
	default:
		x.Good("data directory", "a clone can be created next to %s", dir)
	}
	for _, dir := range x.outerSocketDirs() {
		x.checkDirectory("socket directory", dir, x.mayWrite(dir))
	}
	x.checkDirectory("log", filepath.Dir(x.Cfg.LogFile), true) // The agent opens the log.
}

// outerSocketDirs omits those in the data directory, which must stay empty for a clone.
func (x *examiner) outerSocketDirs() []string {
	return slices.DeleteFunc(x.SocketDirs(), func(dir string) bool { return filesys.IsWithin(x.Cfg.DataDir, dir) })
}

func (x *examiner) checkDirectory(name, dir string, writable bool) {
	switch info, err := os.Stat(dir); {
	case err != nil || !info.IsDir():
		x.Bad(name, "create it, owned by "+x.User.Name+" (--fix does)", "there is no directory %s", dir)
	case !writable:
		x.Bad(name, "change its owner to "+x.User.Name+", or set socket_dir", "%s cannot write to %s", x.User.Name, dir)
	default:
		x.Good(name, "%s", dir)
	}
}

// mayWrite reports whether the instance's owner can create files in a directory.
func (x *examiner) mayWrite(dir string) bool {
	return x.User.Do(func() error { return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS) }) == nil
}

func (x *examiner) checkConfigFile(ctx context.Context, data engine.Data) {
	const name = "configuration file"
	if x.Cfg.ConfigFile == "" && data != engine.DataPresent {
		return // It comes with the clone.
	}
	_, err := os.ReadFile(x.AdminFile())
	if errors.Is(err, fs.ErrNotExist) {
		x.Bad(name, "set config_file (Debian: /etc/postgresql/VERSION/NAME/postgresql.conf)", "there is no %s", x.AdminFile())
		return
	}
	if err != nil {
		x.Bad(name, "run this as root", "%v", err)
		return
	}
	if data != engine.DataPresent {
		// PostgreSQL would look into the data directory, which is empty.
		dir := pgconf.ReadFiles(x.AdminFile())["data_directory"]
		if dir != "" && !filesys.SameFile(dir, x.Cfg.DataDir) && dir != x.Cfg.DataDir {
			x.Bad(name, "make data_directory and data_dir the same", "%s sets data_directory = %s, not %s",
				x.AdminFile(), dir, x.Cfg.DataDir)
			return
		}
		x.Good(name, "%s", x.AdminFile())
		return
	}
	dir, err := x.PlainValue(ctx, "data_directory")
	switch {
	case err != nil:
		x.Bad(name, "correct it: no server can start with it", "%s", firstLine(err))
	case !filesys.SameFile(dir, x.Cfg.DataDir):
		x.Bad(name, "make data_directory and data_dir the same", "%s sets data_directory = %s, not %s",
			x.AdminFile(), dir, x.Cfg.DataDir)
	default:
		x.Good(name, "%s", x.AdminFile())
	}
}

// checkSecrets finds password and key files that libpq would reject or silently ignore.
func (x *examiner) checkSecrets(data engine.Data) {
	files := map[string]string{"replication_passfile": x.Cfg.ReplicationPassfile, "sslkey": x.Cfg.ReplicationTLS["sslkey"]}
	for _, name := range []string{"replication_passfile", "sslkey"} {
		path := files[name]
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		joins := data == engine.DataEmpty || x.IsUnmanagedStandby()
		if joins && name == "replication_passfile" && errors.Is(err, fs.ErrNotExist) {
			x.Good(name, "the partner's agent provides the password when this host becomes its mirror")
			continue
		}
		if err != nil {
			x.Bad(name, "create it, "+
				"owned by "+x.User.Name+", mode 0600 (--fix on the primary creates a password file)",
				"%v", err)
			continue
		}
		stat, ok := info.Sys().(*syscall.Stat_t)
		switch {
		case info.Mode().Perm()&0o077 != 0:
			x.Bad(name, "chmod 0600 "+path+" (--fix does)", "%s is mode %04o, and libpq ignores it", path, info.Mode().Perm())
		case ok && int(stat.Uid) != x.User.UID:
			x.Bad(name, "chown "+x.User.Name+" "+path+" (--fix does)", "%s is not owned by %s", path, x.User.Name)
		case name == "replication_passfile" && info.Size() == 0:
			x.Bad(name, "write a line host:port:*:"+x.Cfg.ReplicationUser+":PASSWORD (--fix on the primary does)",
				"%s is empty", path)
		default:
			x.Good(name, "%s is readable by %s only", path, x.User.Name)
		}
	}
}

func (x *examiner) startConf() string {
	return filepath.Join(filepath.Dir(x.Cfg.ConfigFile), "start.conf")
}

// checkOtherStarters finds services that start the server at boot. It would start as a standby, and the agent would
// have to restart it.
func (x *examiner) checkOtherStarters(ctx context.Context) {
	const name = "other starters"
	before := len(x.Findings)
	units, err := x.FindUnits(ctx)
	if err != nil {
		x.Weak(name, "disable any unit that starts this server", "cannot find out which units start it: %s", firstLine(err))
	}
	for _, unit := range units {
		if x.UnitCondition(unit).Lacking() {
			x.Weak(name, "--fix adds a condition to the unit, or: systemctl disable "+unit,
				"systemd starts %s at boot, as a standby, and the agent would have to restart it", unit)
		}
	}
	version, cluster, ok := x.DebianCluster()
	if !ok {
		return
	}
	text, err := os.ReadFile(x.startConf())
	if err != nil {
		x.Weak(name, "write manual into "+x.startConf(), "Debian may start this server at boot: %v", err)
		return
	}
	if instance.StartMode(string(text)) == "auto" {
		x.Weak(name, "write manual into "+x.startConf()+" (--fix does) and run systemctl daemon-reload",
			"%s is set to auto: Debian starts this server at boot, as a standby, and the agent would have to restart it",
			x.startConf())
		return
	}
	unit := "postgresql@" + version + "-" + cluster + ".service"
	found, _ := filepath.Glob("/etc/systemd/system/*.wants/" + unit)
	if len(found) > 0 {
		x.Weak(name, "systemctl disable "+unit, "systemd starts %s at boot", unit)
		return
	}
	if len(x.Findings) == before {
		x.Good(name, "only the agent starts %s/%s at boot", version, cluster)
	}
}
