//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// dropStaleLocks removes a killed server's lock files if another program has reused their PID. PostgreSQL would mistake
// any process of its user for the old server and refuse to start. reapOrphans has removed all visible processes of the
// instance.
func (e *Engine) dropStaleLocks(ctx context.Context) error {
	if e.sharedMemoryInUse() {
		return nil // The old shared memory is in use, which PostgreSQL reports itself.
	}
	socket := filepath.Join(e.cfg.SocketDir, ".s.PGSQL."+e.inst.ListenPort()+".lock")
	for _, name := range []string{e.inst.Path("postmaster.pid"), socket} {
		pid, err := e.staleLock(name)
		if err != nil {
			return fmt.Errorf("read the lock file %s: %w", name, err)
		}
		if pid == 0 {
			continue
		}
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a stale lock file: %w", err)
		}
		e.log.WarnContext(ctx, "removed a stale lock file whose PID now belongs to another program",
			slog.String("file", name), slog.Int("pid", pid))
	}
	return nil
}

// staleLock returns the PID in a lock file of this instance if it now belongs to another program, or 0. The file's
// second line names the data directory.
func (e *Engine) staleLock(name string) (pid int, err error) {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	lines := strings.Split(string(text), "\n")
	pid, err = strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid <= 0 || len(lines) < 2 || !fsutil.SameFile(lines[1], e.cfg.DataDir) {
		return 0, nil //nolint:nilerr // Not what a server of this instance writes: PostgreSQL says what it thinks of it.
	}
	if _, err := process.Read(pid); err != nil {
		return 0, nil //nolint:nilerr // Nobody has the number, and PostgreSQL sees that itself.
	}
	// A server may see the same directory under another path, for example in a container.
	works, err := os.Stat("/proc/" + strconv.Itoa(pid) + "/cwd")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return 0, nil // It has exited, or is another user's, which PostgreSQL ignores.
	}
	if err != nil {
		return 0, err
	}
	data, err := os.Stat(e.cfg.DataDir)
	if err != nil || os.SameFile(works, data) {
		return 0, err
	}
	return pid, nil
}
