//go:build linux

package instance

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
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// DropStaleLocks removes a killed server's lock files if another program has reused their PID. PostgreSQL would mistake
// any process of its user for the old server and refuse to start. The caller has removed all visible processes of the
// instance.
func (in *Instance) DropStaleLocks(ctx context.Context) error {
	if in.SharedMemoryInUse() {
		return nil // The old shared memory is in use, which PostgreSQL reports itself.
	}
	locks := []string{in.Path("postmaster.pid")}
	for _, dir := range in.SocketDirs() {
		locks = append(locks, filepath.Join(dir, ".s.PGSQL."+in.ListenPort()+".lock"))
	}
	for _, name := range locks {
		pid, err := in.staleLock(name)
		if err != nil {
			return fmt.Errorf("read the lock file %s: %w", name, err)
		}
		if pid == 0 && !isTornLock(name) {
			continue
		}
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a stale lock file: %w", err)
		}
		in.Log.WarnContext(ctx, "removed a stale lock file that is empty or whose PID now belongs to another program",
			slog.String("file", name), slog.Int("pid", pid))
	}
	return nil
}

// tornLockAge is the age at which an empty lock file cannot be that of a starting server.
const tornLockAge = 10 * time.Second

// isTornLock reports whether a power cut has left a lock file without content. PostgreSQL refuses to start with one.
func isTornLock(name string) bool {
	text, errRead := os.ReadFile(name)
	info, err := os.Stat(name)
	return errRead == nil && err == nil && strings.Trim(string(text), "\x00") == "" &&
		clock.Since(info.ModTime()).Abs() > tornLockAge
}

// staleLock returns the PID in a lock file of this instance if it now belongs to another program, or 0. The file's
// second line names the data directory.
func (in *Instance) staleLock(name string) (pid int, err error) {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	lines := strings.Split(string(text), "\n")
	pid, err = strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid <= 0 || len(lines) < 2 || !filesys.SameFile(lines[1], in.Cfg.DataDir) {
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
	data, err := os.Stat(in.Cfg.DataDir)
	if err != nil || os.SameFile(works, data) {
		return 0, err
	}
	return pid, nil
}

// SharedMemoryInUse reports whether a process is still attached to the last server's shared memory. A killed
// process stays attached for a few milliseconds after /proc stops identifying it.
func (in *Instance) SharedMemoryInUse() bool {
	file, err := postmaster.ReadPidFile(in.Cfg.DataDir)
	if err != nil || file.ShmID < 0 || postmaster.InDataDir(file.PID, in.Cfg.DataDir) {
		return false
	}
	var memory unix.SysvShmDesc
	_, err = unix.SysvShmCtl(file.ShmID, unix.IPC_STAT, &memory)
	return err == nil && memory.Nattch > 0
}
