package service

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/need"
)

// uniqueCommand returns a command that runs until it is killed, and that no other test uses.
func uniqueCommand(t *testing.T) []string {
	t.Helper()
	path, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		t.Fatal(err)
	}
	return []string{path, fmt.Sprintf("1000%d", time.Now().UnixNano())}
}

func openWithCleanup(t *testing.T, c Config) Service {
	t.Helper()
	s, err := Open(c, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Kill(ctx); err != nil {
			t.Error(err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func findProcess(t *testing.T, s Service) Process {
	t.Helper()
	p, err := s.Look(timeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestCommand(t *testing.T) {
	c := Config{Command: uniqueCommand(t)}
	s := openWithCleanup(t, c)
	if p := findProcess(t, s); p.Running {
		t.Fatalf("runs already: %+v", p)
	}
	for range 2 { // the second call has no effect
		if err := s.Start(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	first := findProcess(t, s)
	if !first.Running || first.PID == 0 || first.Run == "" {
		t.Fatalf("started, and seen as %+v", first)
	}
	t.Run("found by the next agent", func(t *testing.T) {
		next := openWithoutKill(t, c)
		if p := findProcess(t, next); p != first {
			t.Errorf("found %+v, want %+v", p, first)
		}
	})
	t.Run("an unexpected exit is reported", func(t *testing.T) {
		if err := unix.Kill(first.PID, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		select {
		case exit := <-s.Exits():
			if exit.Run != first.Run {
				t.Errorf("reported %+v", exit)
			}
		case <-time.After(10 * time.Second):
			t.Fatal("the exit was not reported")
		}
		if p := findProcess(t, s); p.Running {
			t.Errorf("still seen: %+v", p)
		}
	})
	for name, end := range map[string]func(context.Context) error{"stop": s.Stop, "kill": s.Kill} {
		t.Run(name+" is not reported", func(t *testing.T) {
			if err := s.Start(timeoutContext(t)); err != nil {
				t.Fatal(err)
			}
			p := findProcess(t, s)
			if p.Run == first.Run {
				t.Error("the run ID did not change after a restart")
			}
			if err := end(timeoutContext(t)); err != nil {
				t.Fatal(err)
			}
			expectGone(t, p.PID)
			select {
			case exit := <-s.Exits():
				t.Errorf("reported %+v", exit)
			default:
			}
		})
	}
	t.Run("nothing to stop", func(t *testing.T) {
		if err := s.Kill(timeoutContext(t)); err != nil {
			t.Error(err)
		}
		if err := s.Stop(timeoutContext(t)); err != nil {
			t.Error(err)
		}
	})
}

// openWithoutKill opens the service without killing its process at cleanup.
func openWithoutKill(t *testing.T, c Config) Service {
	t.Helper()
	s, err := Open(c, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestKillIsQuick: a fence has 190 ms for everything. A busy machine only adds time, so the fastest kill counts.
func TestKillIsQuick(t *testing.T) {
	const limit, samples = 100 * time.Millisecond, 200
	s := openWithCleanup(t, Config{Command: uniqueCommand(t)})
	best := time.Hour
	for n := 0; n < samples && best > limit; n++ {
		if err := s.Start(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
		findProcess(t, s)
		began := time.Now()
		if err := s.Kill(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
		best = min(best, time.Since(began))
	}
	if best > limit {
		t.Errorf("a kill takes %v", best)
	}
}

// fakeSystemctl is a systemctl script that manages one unit, whose process is a command.
const fakeSystemctl = `#!/bin/sh
echo "$*" >> "$0.calls"
case "$1 $2" in
"show "*)
	pid=$(cat "$0.pid" 2>/dev/null || echo 0)
	kill -0 "$pid" 2>/dev/null || pid=0
	echo "MainPID=$pid"
	echo "ControlGroup="
	echo "LoadState=loaded"
	echo "Restart=on-failure"
	echo "UnitFileState=enabled"
	;;
"start "*) setsid sleep 100071 >/dev/null 2>&1 & echo $! > "$0.pid" ;;
"stop --no-block") ;;
"stop "*) kill "$(cat "$0.pid")"; rm "$0.pid" ;;
esac
`

// TestUnit uses a fake systemctl, because systemd does not run on the test machines.
func TestUnit(t *testing.T) {
	need.Root(t, "Pacemaker's configuration, which RestartGate reads where it exists")
	dir := t.TempDir()
	path := filepath.Join(dir, "systemctl")
	if err := os.WriteFile(path, []byte(fakeSystemctl), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	s := openWithCleanup(t, Config{Unit: "mssql-server.service"})
	if err := s.Start(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	p := findProcess(t, s)
	if !p.Running {
		t.Fatal("not seen")
	}
	gate, err := s.RestartGate(timeoutContext(t))
	if err != nil || !strings.Contains(gate, "Restart=on-failure") || !strings.Contains(gate, "at boot") {
		t.Errorf("gate %q, %v", gate, err)
	}
	if err := s.Kill(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if findProcess(t, s).Running {
		t.Error("runs after a kill")
	}
	if err := s.Start(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if err := s.Stop(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if again := findProcess(t, s); again.Running {
		t.Errorf("runs after a stop: %+v", again)
	}
	calls, err := os.ReadFile(path + ".calls")
	if err != nil || !strings.Contains(string(calls), "stop --no-block mssql-server.service") {
		t.Errorf("a kill does not keep systemd from starting it again: %s, %v", calls, err)
	}
}

func TestValidate(t *testing.T) {
	for _, test := range []struct {
		c    Config
		want string
	}{
		{Config{}, "exactly one"},
		{Config{Unit: "a.service", WindowsService: "MSSQLSERVER"}, "exactly one"},
		{Config{Command: []string{"sqlservr"}}, "absolute path"},
		{Config{Unit: "a.service", Output: "/tmp/x"}, "output"},
		{Config{Unit: "a.service"}, ""},
	} {
		err := test.c.Validate()
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v, want %q", test.c, err, test.want)
		}
	}
	if _, err := Open(Config{WindowsService: "MSSQLSERVER"}, nil); err == nil {
		t.Error("a Windows service on Linux")
	}
}

func TestUpdateNeedsRestart(t *testing.T) {
	command, program := uniqueCommand(t), filepath.Join(t.TempDir(), "sleep")
	if err := exec.Command("cp", command[0], program).Run(); err != nil {
		t.Fatal(err)
	}
	s := openWithCleanup(t, Config{Command: []string{program, command[1]}})
	if err := s.Start(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	before, err := UpdateWarnings(t.Context(), s), os.Remove(program)
	after := UpdateWarnings(t.Context(), s)
	if err != nil || len(before) != 0 || len(after) != 1 || after[0].Code != "restart_pending" || after[0].NotReady {
		t.Errorf("got %v, then %v (%v); want nothing, then restart_pending", before, after, err)
	}
}

func TestUnreadableLibrariesAreReported(t *testing.T) {
	if got := Advisory(listUpdateWarnings(-1)); len(got) != 1 || got[0].Code != "updates_unknown" || got[0].NotReady {
		t.Errorf("got %v, want updates_unknown", got)
	}
	if got := UpdateWarnings(t.Context(), openWithCleanup(t, Config{Command: uniqueCommand(t)})); len(got) > 0 {
		t.Errorf("a stopped server: %v", got)
	}
}
