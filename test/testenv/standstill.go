//go:build linux

package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// This file stops processes under test, as a frozen host does.

// stopTimeout bounds how long the kernel takes to stop a process on a busy machine.
const stopTimeout = 10 * time.Second

// Freeze sends SIGSTOP and waits until every thread has stopped. On a busy machine the process keeps responding for
// milliseconds after the signal.
func Freeze(t testing.TB, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatalf("stop process %d: %v", pid, err)
	}
	for deadline := time.Now().Add(stopTimeout); !IsFrozen(t, pid); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("process %d has not stopped %v after SIGSTOP", pid, stopTimeout)
		}
	}
}

// IsFrozen reports whether every thread of a process is stopped.
func IsFrozen(t testing.TB, pid int) bool {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	if err != nil || len(threads) == 0 {
		t.Fatalf("threads of process %d: %v %v", pid, threads, err)
	}
	for _, name := range threads {
		// The thread has exited, and the next check will not list it.
		stat, err := os.ReadFile(name)
		if err != nil || !strings.Contains(string(stat), ") T ") {
			return false
		}
	}
	return true
}
