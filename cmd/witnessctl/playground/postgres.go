//go:build linux || darwin

package playground

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"
)

// postgres runs the PostgreSQL that is installed on this machine. Other users cannot log in: TCP needs a random
// password, and the Unix sockets are in private directories.
type postgres struct {
	*workspace
	binDir   string
	owner    string
	uid, gid int
	password string // of the replication role
}

func newPostgres(w *workspace) (*postgres, error) {
	if runtime.GOOS != "linux" {
		return nil, errors.New("the agent manages PostgreSQL only on Linux; omit --engine to use the built-in database")
	}
	binDir, err := findPostgres()
	if err != nil {
		return nil, err
	}
	owner, err := user.Current()
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root.
		owner, err = user.Lookup("postgres")
	}
	if err != nil {
		return nil, fmt.Errorf("find an account for PostgreSQL: %w; run the playground as an ordinary user", err)
	}
	// The driver would apply PGSERVICE, PGOPTIONS and others, which are meant for the user's real servers.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "PG") {
			_ = os.Unsetenv(name)
		}
	}
	uid, errUID := strconv.Atoi(owner.Uid)
	gid, errGID := strconv.Atoi(owner.Gid)
	return &postgres{w, binDir, owner.Username, uid, gid, rand.Text()}, cmp.Or(errUID, errGID)
}

// findPostgres returns the directory of the server in PATH, or else of the newest package.
func findPostgres() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	for _, prefix := range []string{"/usr/lib/postgresql/", "/usr/pgsql-", "/usr/lib/postgresql"} {
		if found, _ := filepath.Glob(prefix + "[1-9][0-9]/bin/initdb"); len(found) > 0 {
			return filepath.Dir(slices.Max(found)), nil
		}
	}
	return "", errors.New("found no PostgreSQL server; install version 15 or later, put its initdb in PATH, " +
		"or omit --engine to use the built-in database")
}

func (pg *postgres) config(h *machine) object {
	return object{
		"bin_dir": pg.binDir, "os_user": pg.owner, "listen": h.service,
		"data_dir": h.path("pg", "data"), "socket_dir": h.path("pg"), "replication_passfile": h.path("pg", "passfile"),
	}
}

// setupSQL has one statement per line, for single-user mode. The grants are for pg_rewind. With mmap, a server that is
// killed leaves no files in /dev/shm.
const setupSQL = `create role witness_replication login replication password '%s' in role pg_checkpoint
grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean) to witness_replication
grant execute on function pg_read_binary_file(text) to witness_replication
grant execute on function pg_read_binary_file(text, bigint, bigint, boolean) to witness_replication
alter system set dynamic_shared_memory_type = mmap
create table writer (id bigint primary key)
`

func (pg *postgres) create(ctx context.Context, hosts []*machine) error {
	for _, h := range hosts {
		err := writeFiles(h.path("pg"), map[string][]byte{"passfile": []byte("*:*:*:*:" + pg.password + "\n")})
		if os.Geteuid() == 0 {
			err = cmp.Or(err, os.Chown(h.path("pg", "passfile"), pg.uid, pg.gid), os.Chown(h.path("pg"), pg.uid, pg.gid),
				os.Chmod(h.dir, 0o711), os.Chmod(pg.dir, 0o711))
		}
		if err != nil {
			return err
		}
	}
	data := hosts[0].path("pg", "data")
	err := pg.runTool(ctx, "", "initdb", "--pgdata", data, "--username=postgres", "--encoding=UTF8", "--locale=C",
		"--auth-local=trust", "--auth-host=scram-sha-256", "--data-checksums", "--wal-segsize=1", "--no-sync")
	if err != nil {
		return err
	}
	return pg.runTool(ctx, fmt.Sprintf(setupSQL, pg.password),
		"postgres", "--single", "-F", "-D", data, "-c", "exit_on_error=on", "postgres")
}

// runTool runs one of PostgreSQL's binaries as the owner of the data. It has no supervisor, because that user may be
// unable to run this program. Instead it holds the cleaner back until it has finished, which takes about a second.
func (pg *postgres) runTool(ctx context.Context, input, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(pg.binDir, name), args...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/bin:/bin"}
	cmd.Stdin = strings.NewReader(input)
	cmd.ExtraFiles = []*os.File{pg.inUse}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(pg.uid), Gid: uint32(pg.gid)}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s (version 15 or later is needed) as %s: %w: %s", cmd.Path, pg.owner, err, lastLines(out))
	}
	return nil
}

func (*postgres) findServer(_ context.Context, h *machine) (int, error) {
	pid, _, err := readPIDFile(h.path("pg", "data", "postmaster.pid"))
	if err == nil && !slices.Contains(listDescendants(h.process.pid), pid) {
		err = os.ErrProcessDone
	}
	return pid, err
}

// readPIDFile returns a server's PID and the ID of its System V shared memory segment.
func readPIDFile(path string) (pid, segment int, err error) {
	const segmentLine = 6
	text, err := os.ReadFile(path)
	lines := strings.Split(string(text), "\n")
	if len(lines) <= segmentLine {
		return 0, 0, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	var key string
	_, err = fmt.Sscan(lines[0]+" "+lines[segmentLine], &pid, &key, &segment)
	return pid, segment, err
}

// removeSharedMemory removes the segments of a playground's killed servers, which would remain until the next boot.
func removeSharedMemory(dir string) {
	files, _ := filepath.Glob(filepath.Join(dir, "*", "pg", "*", "postmaster.pid"))
	for _, file := range files {
		pid, segment, err := readPIDFile(file)
		if err != nil {
			continue
		}
		var state unix.SysvShmDesc
		if _, err := unix.SysvShmCtl(segment, unix.IPC_STAT, &state); err == nil && int(state.Cpid) == pid {
			_, _ = unix.SysvShmCtl(segment, unix.IPC_RMID, nil)
		}
	}
}

func (*postgres) clientCommand(h *machine) string {
	return fmt.Sprintf("psql -h %s -p %d -U postgres", h.path("pg"), h.service.Port())
}

func (*postgres) connect(ctx context.Context, h *machine) (session, error) {
	conn, err := pgconn.Connect(ctx, fmt.Sprintf(
		"host=%s port=%d user=postgres dbname=postgres sslmode=disable passfile=/dev/null", h.path("pg"), h.service.Port()))
	if err != nil {
		return nil, err
	}
	return postgresSession{conn}, nil
}

type postgresSession struct{ conn *pgconn.PgConn }

func (s postgresSession) close() { _ = s.conn.Conn().Close() }

func (s postgresSession) query(ctx context.Context, sql string) ([][][]byte, error) {
	result := s.conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	return result.Rows, result.Err
}

func (s postgresSession) insert(ctx context.Context, row int) error {
	// A failed insert would be an entry in the standby's server log.
	if writable, err := s.query(ctx, "select 1 where not pg_is_in_recovery()"); len(writable) == 0 {
		return cmp.Or(err, errReadOnly)
	}
	_, err := s.query(ctx, fmt.Sprintf("insert into writer values (%d)", row))
	return err
}

func (s postgresSession) readRows(ctx context.Context) (map[int]bool, error) {
	found, err := s.query(ctx, "select id from writer")
	rows := map[int]bool{}
	for _, columns := range found {
		row, err := strconv.Atoi(string(columns[0]))
		if err != nil {
			return nil, err
		}
		rows[row] = true
	}
	return rows, err
}
