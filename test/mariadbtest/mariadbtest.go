// Package mariadbtest locates MariaDB's binaries and creates data directories for tests and whole-system runs. It
// does not run servers: package mariadb does.
//
// The databases are for a single-user machine: [Client] needs no password.
package mariadbtest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// VersionVariable names the environment variable that chooses the version of MariaDB for all tests, such as 11.8.
const VersionVariable = "MARIADB_VERSION"

// Client is an account with application privileges on the database of the same name, from any host.
const Client = "app"

// Base returns the directory with MariaDB's bin and share: that of the installed version, unless VersionVariable
// selects one that deploy/ci/unpack-mariadb has unpacked.
func Base() (string, error) { return BaseOf(os.Getenv(VersionVariable)) }

// BaseOf is Base for an unpacked version, or for the installed one if version is empty.
func BaseOf(version string) (string, error) {
	base, script := "/usr", "install-mariadb"
	if version != "" {
		unpacked := os.Getenv("MARIADB_VERSIONS")
		if unpacked == "" {
			unpacked = "/var/cache/witnessd-tests/mariadb"
		}
		base, script = filepath.Join(unpacked, version, "usr"), "unpack-mariadb "+version
	}
	if _, err := os.Stat(filepath.Join(base, "sbin", "mariadbd")); err != nil {
		return "", fmt.Errorf("look for MariaDB (run deploy/ci/%s): %w", script, err)
	}
	return base, nil
}

// Require is Base for a test. It skips the test unless WITNESSD_E2E is 1, as in `make e2e`. Where MariaDB is missing it
// skips the test too, or fails it in CI.
func Require(t testing.TB) string {
	t.Helper()
	base, err := Base()
	need.Found(t, err)
	return base
}

// OSUser returns a user who may run MariaDB: the current one, or "mysql" for root.
func OSUser() string {
	if os.Geteuid() != 0 {
		if u, err := user.Current(); err == nil {
			return u.Username
		}
	}
	return "mysql"
}

// Administrator returns the account that may do everything, over the socket and as the current user only.
func Administrator() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "root"
}

// Init creates a data directory as Debian's package does, with an account for clients. No server runs when it returns.
func Init(ctx context.Context, base, dataDir string) error {
	if err := OwnDir(dataDir); err != nil {
		return err
	}
	statements, err := os.CreateTemp("", "mariadb-init-*.sql")
	if err != nil {
		return fmt.Errorf("create a database: %w", err)
	}
	defer os.Remove(statements.Name()) //nolint:errcheck // a few lines in the directory for such things
	_, err = fmt.Fprintf(statements, "CREATE DATABASE %[1]s;\nFLUSH PRIVILEGES;\nCREATE USER %[1]s@'%%';\n"+
		"GRANT ALL PRIVILEGES ON %[1]s.* TO %[1]s@'%%';\n", Client)
	if err := errors.Join(err, statements.Chmod(0o644), statements.Close()); err != nil {
		return fmt.Errorf("create a database: %w", err)
	}
	cmd := exec.CommandContext(ctx, filepath.Join(base, "bin", "mariadb-install-db"), "--no-defaults", "--basedir="+base,
		"--datadir="+dataDir, "--auth-root-authentication-method=socket", "--auth-root-socket-user="+Administrator(),
		"--skip-test-db", "--extra-file="+statements.Name())
	// A server that starts deletes all temporary tables in its tmpdir, so concurrent tests must not share one.
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "TMPDIR=" + dataDir}
	if os.Geteuid() == 0 {
		uid, gid, err := ids(OSUser())
		if err != nil {
			return err
		}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("create a database with mariadb-install-db: %w: %s", err, out)
	}
	if _, err := os.Stat(filepath.Join(dataDir, Client)); errors.Is(err, fs.ErrNotExist) {
		return errors.New("make a database: mariadb-install-db did not carry out the statements for clients")
	}
	return nil
}

// OptionFile writes a self-contained option file for a small server. Extra lines are appended verbatim.
func OptionFile(path, base string, more ...string) error {
	lines := append([]string{
		"[mariadbd]", "basedir=" + base, "skip_name_resolve=ON", "innodb_buffer_pool_size=64M", "innodb_log_file_size=32M",
		"performance_schema=OFF",
	}, more...)
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		return fmt.Errorf("write MariaDB's option file: %w", err)
	}
	return nil
}

// Dir returns a temporary directory that MariaDB's user can access, unlike t.TempDir. It is removed at cleanup.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "mariadb") //nolint:usetesting // nobody else may enter those of t.TempDir
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// OwnDir creates a directory that only MariaDB's user may enter.
func OwnDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create a directory for MariaDB: %w", err)
	}
	if os.Geteuid() != 0 {
		return nil
	}
	uid, gid, err := ids(OSUser())
	if err == nil {
		err = os.Chown(dir, uid, gid)
	}
	if err != nil {
		return fmt.Errorf("create a directory for MariaDB: %w", err)
	}
	return nil
}

func ids(name string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, fmt.Errorf("look up user %s (Debian's package mariadb-server creates it): %w", name, err)
	}
	uid, errUID := strconv.Atoi(u.Uid)
	gid, errGID := strconv.Atoi(u.Gid)
	return uid, gid, errors.Join(errUID, errGID)
}
