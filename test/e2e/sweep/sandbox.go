//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
)

// The sweep gives servers absurd settings, so it runs in namespaces of its own: no traffic can leave them, and all
// processes, mounts and shared memory go away with the sweep, however it ends.

const (
	// programsVariable is set inside the sandbox, to the directory with the programs under test.
	programsVariable = "WITNESS_SWEEP_PROGRAMS"
	// workDir is a file system in memory that only the sandbox sees.
	workDir = "/dev/shm"

	// Limits in bytes. Servers allocate much more than they touch, so maxAllocation is generous.
	maxWorkDir       = 5 << 30
	maxFileSize      = 1 << 30
	maxAllocation    = 6 << 30
	maxProcessMemory = 768 << 20
)

// runInSandbox runs this program again, with the same arguments, in new namespaces.
func runInSandbox(ctx context.Context, programs string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// The shell is the init process, which collects orphaned servers.
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", `"$@"; exit $?`, "sh", self}, os.Args[1:]...)...)
	cmd.Env = append(os.Environ(), programsVariable+"="+programs, "TMPDIR="+workDir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// Its own process group keeps an interrupt from reaching the trials, which would record it as their failure.
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWNET, Unshareflags: unix.CLONE_NEWNS,
		Pdeathsig: unix.SIGKILL, Setpgid: true,
	}
	runtime.LockOSThread() // Pdeathsig is sent when the thread exits.
	defer runtime.UnlockOSThread()
	return cmd.Run()
}

// prepareSandbox mounts the sandbox's file systems and sets the limits that every server inherits.
func prepareSandbox() error {
	if os.Getppid() != 1 {
		return fmt.Errorf("%s is set outside the sweep's sandbox: unset it", programsVariable)
	}
	limit := func(resource int, bytes uint64) error {
		return unix.Setrlimit(resource, &unix.Rlimit{Cur: bytes, Max: bytes})
	}
	err := errors.Join(
		unix.Mount("proc", "/proc", "proc", 0, ""),
		unix.Mount("sweep", workDir, "tmpfs", 0, fmt.Sprintf("size=%d", maxWorkDir)),
		// A fleet removes the namespaces of dead processes, and from here those of other programs would look like that.
		os.MkdirAll("/run/netns", 0o755), unix.Mount("sweep", "/run/netns", "tmpfs", 0, ""),
		exec.Command("ip", "link", "set", "lo", "up").Run(),
		limit(unix.RLIMIT_FSIZE, maxFileSize), limit(unix.RLIMIT_DATA, maxAllocation), limit(unix.RLIMIT_CORE, 0),
	)
	if err != nil {
		return fmt.Errorf("prepare the sandbox: %w", err)
	}
	return nil
}

// limitMemory kills every process in the sandbox that grows beyond maxProcessMemory, until ctx ends.
func limitMemory(ctx context.Context, logf func(string, ...any)) {
	for clock.Sleep(ctx, 300*time.Millisecond) == nil {
		for _, pid := range sandboxProcesses() {
			if residentBytes(pid) > maxProcessMemory {
				// A lone server's result says that it was killed.
				if dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); !strings.HasPrefix(dir, workDir+"/"+loneDirPrefix) {
					logf("killing a process in %s, which uses more than %d MB", dir, maxProcessMemory>>20)
				}
				_ = unix.Kill(pid, unix.SIGKILL)
			}
		}
	}
}

// killBelow kills the processes that work in a directory. PostgreSQL's children leave their parent's process group.
func killBelow(dir string) {
	for _, pid := range sandboxProcesses() {
		if cwd, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); strings.HasPrefix(cwd, dir+string(filepath.Separator)) {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

func sandboxProcesses() []int {
	entries, _ := os.ReadDir("/proc") // prepareSandbox has mounted it.
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && pid != os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

// residentBytes returns 0 for a process that has exited.
func residentBytes(pid int) int64 {
	resident, _, _ := lab.Memory(pid)
	return int64(resident)
}
