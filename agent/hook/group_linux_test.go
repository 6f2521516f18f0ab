package hook

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// expectGroupGone waits until no process of the group is left.
func expectGroupGone(t *testing.T, group int) {
	t.Helper()
	defer syscall.Kill(-group, syscall.SIGKILL)
	eventually(t, "the command's process group is empty", func() bool {
		return errors.Is(syscall.Kill(-group, 0), syscall.ESRCH)
	})
}

func mustAtoi(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(s))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// On timeout a command gets SIGTERM and then SIGKILL, with its children. The test fires the timers itself.
func TestTimeLimit(t *testing.T) {
	tests := []struct {
		name, script string // began marks the point from which the timeout may fire
		force        bool
	}{
		{"exits on SIGTERM", `began; sleep 600 & sleep 600`, false},
		{"cleans up first", `trap 'sleep 0.2; touch $0/clear; exit 1' TERM; began; while true; do sleep 0.05; done`, false},
		{"ignores SIGTERM", `trap "" TERM; began; sleep 600 & while true; do sleep 1; done`, true},
		{"is stopped", `began; sleep 600`, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			const limit = time.Second
			b := newFixtureWithHooks(t, Hook{Timeout: limit,
				Command: []string{"/bin/sh", "-c", "began() { echo $$ > $0/pid; touch $0/began; }; " + tt.script, "DIR"}})
			times, end := make(chan time.Duration, 3), make(chan time.Time)
			b.after = func(d time.Duration) <-chan time.Time { times <- d; return end }
			b.Run(newEvent("main", Primary, 1))
			b.awaitFile("began")
			group := mustAtoi(t, b.file("pid"))
			if tt.name == "is stopped" {
				testenv.Freeze(t, group)
			}
			runOut := func(want time.Duration) {
				t.Helper()
				if got := <-times; got != want {
					t.Errorf("the command's timeout is %v, want %v", got, want)
				}
				select {
				case end <- time.Time{}:
				case <-b.news:
					t.Fatalf("it did not need %v: %+v", want, b.awaitResults(1))
				}
			}
			runOut(limit)
			if tt.force {
				runOut(grace)
			}
			if got := b.awaitResults(1)[0]; got.OK || !strings.HasPrefix(got.Detail, "timed out after 1s") {
				t.Errorf("%+v", got)
			}
			expectGroupGone(t, group)
			if tt.name == "cleans up first" {
				b.file("clear")
			}
		})
	}
}

// A successful command that leaves a background process does not block the runner, and that process is not killed.
func TestLeftBehind(t *testing.T) {
	b := newFixture(t, `sleep 600 & echo $! > $0/pid; echo started`, "echo next")
	b.Run(newEvent("main", Primary, 1))
	done := b.awaitResults(2)
	pid := mustAtoi(t, b.file("pid"))
	defer syscall.Kill(pid, syscall.SIGKILL)
	if got := done[0]; !got.OK || got.Detail != "a background process keeps its output open: started" {
		t.Errorf("%+v", got)
	}
	if !done[1].OK {
		t.Errorf("%+v", done[1])
	}
	if err := syscall.Kill(pid, 0); err != nil {
		t.Errorf("the hook's background process is gone: %v", err)
	}
}

// A child that inherited the agent's lock would keep the next agent from starting.
func TestInheritsNoFiles(t *testing.T) {
	lock, err := os.OpenFile(filepath.Join(t.TempDir(), "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	b := newFixtureWithHooks(t, Hook{Command: []string{"/bin/sh", "-c", `for f in /proc/self/fd/*; do readlink $f; done; pwd`}})
	b.Run(newEvent("main", Primary, 1))
	got := strings.Fields(b.awaitResults(1)[0].Detail)
	// Standard input, the pipe twice, and the directory; nothing else.
	var open []string
	for _, f := range got {
		if !strings.HasPrefix(f, "/proc/") {
			open = append(open, strings.SplitN(f, ":", 2)[0])
		}
	}
	if want := "/dev/null pipe pipe /"; strings.Join(open, " ") != want {
		t.Errorf("open in a hook: %v, want %v", got, want)
	}
}

// Hooks do not inherit the agent's CPU priority and OOM protection.
func TestPriorityIsReset(t *testing.T) {
	need.Root(t, "a higher priority")
	raisePriority(t, -5, "500") // even root may be denied a negative score
	// The runner resets both after the hook has started, the OOM score last.
	b := newFixture(t, `while grep -q 500 /proc/$$/oom_score_adj; do sleep 0.01; done
		cat /proc/$$/oom_score_adj; cut -d' ' -f19 /proc/$$/stat; ps -o pgid= -p $$; echo $$`)
	b.Run(newEvent("main", Primary, 1))
	got := strings.Fields(b.awaitResults(1)[0].Detail)
	if len(got) != 4 || got[0] != "0" || got[1] != "0" || got[2] != got[3] {
		t.Errorf("out-of-memory score, nice value, group and process: %v", got)
	}
}

// raisePriority gives all threads of this process the settings of the agent's unit, for the duration of a test.
func raisePriority(t *testing.T, nice int, score string) {
	t.Helper()
	set := func(nice int, score string) {
		tasks, err := os.ReadDir("/proc/self/task")
		if err != nil {
			t.Fatal(err)
		}
		for _, task := range tasks {
			if err := syscall.Setpriority(syscall.PRIO_PROCESS, mustAtoi(t, task.Name()), nice); err != nil &&
				!errors.Is(err, syscall.ESRCH) {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile("/proc/self/oom_score_adj", []byte(score), 0); err != nil {
			t.Fatal(fmt.Errorf("set the score: %w", err))
		}
	}
	set(nice, score)
	t.Cleanup(func() { set(0, "0") })
}
