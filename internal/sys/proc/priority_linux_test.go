package proc

import (
	"os"
	"os/exec"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/need"
)

func TestChildrenDoNotInherit(t *testing.T) {
	need.Root(t, "to raise its priority")
	wantNice := func(tid, want int) {
		t.Helper()
		if inverted, err := unix.Getpriority(unix.PRIO_PROCESS, tid); err != nil || 20-inverted != want {
			t.Errorf("task %d has the nice value %d, want %d: %v", tid, 20-inverted, want, err)
		}
	}
	RaisePriority()
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		tid, _ := strconv.Atoi(thread.Name())
		wantNice(tid, highest)
	}
	child := exec.CommandContext(t.Context(), "sleep", "60")
	if err := StartAtNormalPriority(child); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() })
	wantNice(child.Process.Pid, 0)
}
