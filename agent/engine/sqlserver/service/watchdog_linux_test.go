package service

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The test program also stands in for sqlservr, and for the agent on an old kernel.
const (
	asSQLServer = "as-sqlserver"
	onOldKernel = "on-old-kernel"
)

func TestMain(m *testing.M) {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == asSQLServer:
		err = runStandIn(os.Args[2])
	case len(os.Args) > 2 && os.Args[1] == onOldKernel:
		err = execOnOldKernel(os.Args[2], os.Args[3:])
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runStandIn is a watchdog that starts an engine with the same command line. When the engine dies, the watchdog starts
// a dump writer and stays. Each process writes its PID to a file in dir.
func runStandIn(dir string) error {
	note := func(role string, pid int) error {
		return os.WriteFile(filepath.Join(dir, role), []byte(strconv.Itoa(pid)), 0o644)
	}
	if os.Getenv("ENGINE") != "" {
		err := note("engine", os.Getpid())
		time.Sleep(5 * time.Minute)
		return err
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, unix.SIGTERM)
	child := exec.Command(os.Args[0], os.Args[1:]...)
	child.Env = []string{"ENGINE=1"}
	if err := note("watchdog", os.Getpid()); err != nil {
		return err
	}
	if err := child.Start(); err != nil {
		return err
	}
	go func() {
		<-terminated
		_ = child.Process.Signal(unix.SIGTERM)
		os.Exit(0)
	}()
	_ = child.Wait()
	if child.ProcessState.String() == "signal: terminated" {
		return nil
	}
	dumper := exec.Command("sleep", "300")
	if err := dumper.Start(); err != nil {
		return err
	}
	if err := note("dumper", dumper.Process.Pid); err != nil {
		return err
	}
	return dumper.Wait()
}

// standInServer is a two-process instance and its service.
type standInServer struct {
	Service
	dir string
}

func standInCommand(t *testing.T, dir string) []string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return []string{self, asSQLServer, dir}
}

// awaitPID waits until the process with that role has started.
func (s standInServer) awaitPID(t *testing.T, role string) int {
	t.Helper()
	for ctx := timeoutContext(t); ctx.Err() == nil; time.Sleep(pollInterval) {
		raw, _ := os.ReadFile(filepath.Join(s.dir, role))
		if pid, err := strconv.Atoi(string(raw)); err == nil {
			return pid
		}
	}
	t.Fatalf("the %s did not start", role)
	return 0
}

// start returns when the service has seen the engine.
func (s standInServer) start(t *testing.T) Process {
	t.Helper()
	for _, role := range []string{"watchdog", "engine", "dumper"} {
		_ = os.Remove(filepath.Join(s.dir, role))
	}
	if err := s.Start(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	first, engine := findProcess(t, s), s.awaitPID(t, "engine")
	p := findProcess(t, s)
	if !p.Running || p.PID != engine || p.Run != first.Run {
		t.Fatalf("seen as %+v and then as %+v; the engine is process %d", first, p, engine)
	}
	return p
}

func (s standInServer) crash(t *testing.T, p Process) {
	t.Helper()
	if err := unix.Kill(p.PID, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	select {
	case exit := <-s.Exits():
		if exit.Run != p.Run {
			t.Errorf("reported %+v, want run %s", exit, p.Run)
		}
	case <-timeoutContext(t).Done():
		t.Fatal("the crash is not reported")
	}
	if now := findProcess(t, s); now.Running {
		t.Errorf("seen as running after a crash: %+v", now)
	}
}

func expectGone(t *testing.T, pids ...int) {
	t.Helper()
	if left := liveProcesses(pids); len(left) > 0 {
		t.Errorf("still running: %+v", left)
	}
}

func testTwoProcesses(t *testing.T, open func(*testing.T) standInServer) {
	t.Helper()
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, test := range map[string]func(*testing.T, standInServer, Process, int){
		"a kill ends both": func(t *testing.T, s standInServer, p Process, watchdog int) {
			must(t, CheckControl(timeoutContext(t), s.Service))
			must(t, s.Kill(timeoutContext(t)))
			expectGone(t, p.PID, watchdog)
		},
		"a stop ends both": func(t *testing.T, s standInServer, p Process, watchdog int) {
			must(t, s.Stop(timeoutContext(t)))
			expectGone(t, p.PID, watchdog)
		},
		"a kill after a crash ends the dump writer": func(t *testing.T, s standInServer, p Process, watchdog int) {
			s.crash(t, p)
			dumper := s.awaitPID(t, "dumper")
			must(t, s.Kill(timeoutContext(t)))
			expectGone(t, watchdog, dumper)
		},
		"a start after a crash replaces the watchdog": func(t *testing.T, s standInServer, p Process, watchdog int) {
			s.crash(t, p)
			dumper := s.awaitPID(t, "dumper")
			if s.start(t).Run == p.Run {
				t.Error("the run ID did not change after a restart")
			}
			expectGone(t, watchdog, dumper)
		},
		"an engine without its watchdog still runs": func(t *testing.T, s standInServer, p Process, watchdog int) {
			must(t, unix.Kill(watchdog, unix.SIGKILL))
			for len(liveProcesses([]int{watchdog})) > 0 {
				time.Sleep(pollInterval)
			}
			if now := findProcess(t, s); now != p {
				t.Errorf("seen as %+v, want %+v", now, p)
			}
			must(t, s.Kill(timeoutContext(t)))
			expectGone(t, p.PID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			p := s.start(t)
			test(t, s, p, s.awaitPID(t, "watchdog"))
			if len(s.Exits()) > 0 {
				t.Errorf("reported an exit that was not a crash: %+v", <-s.Exits())
			}
		})
	}
}

func TestTwoProcessesOfACommand(t *testing.T) {
	testTwoProcesses(t, func(t *testing.T) standInServer {
		dir := t.TempDir()
		return standInServer{openWithCleanup(t, Config{Command: standInCommand(t, dir)}), dir}
	})
}

// The control groups cannot be read here, so this also covers the search for the main process's descendants.
func TestTwoProcessesOfAUnit(t *testing.T) {
	testTwoProcesses(t, func(t *testing.T) standInServer {
		dir := t.TempDir()
		script := strings.Replace(fakeSystemctl, "sleep 100071", strings.Join(standInCommand(t, dir), " "), 1)
		if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
		return standInServer{openWithCleanup(t, Config{Unit: packagedUnit}), dir}
	})
}

func TestCgroupLayouts(t *testing.T) {
	const cgroup = "/system.slice/mssql-server.service"
	for name, mount := range map[string]string{"v2": "", "v1": "systemd", "hybrid": "unified"} {
		root := t.TempDir()
		dir := filepath.Join(root, mount, cgroup)
		if err := os.MkdirAll(filepath.Join(dir, "below"), 0o755); err != nil {
			t.Fatal(err)
		}
		for path, pids := range map[string]string{"cgroup.procs": "7\n8\n", "below/cgroup.procs": "6\n", "tasks": "9\n"} {
			if err := os.WriteFile(filepath.Join(dir, path), []byte(pids), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if pids, err := cgroupPIDs(root, cgroup); fmt.Sprint(pids) != "[6 7 8]" || err != nil {
			t.Errorf("%s: %v, %v", name, pids, err)
		}
	}
}

// execOnOldKernel runs the test program again, with pidfd_open(2) as Linux 5.4 (no flags) or 5.2 (missing) has it.
func execOnOldKernel(version string, args []string) error {
	withFlags, without := unix.SECCOMP_RET_ERRNO|uint32(unix.EINVAL), uint32(unix.SECCOMP_RET_ALLOW)
	if version == "5.2" {
		withFlags = unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)
		without = withFlags
	}
	const load, equal = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: load, K: 0}, // the call's number
		{Code: equal, K: unix.SYS_PIDFD_OPEN, Jf: 4},
		{Code: load, K: 24}, // its second argument
		{Code: equal, K: 0, Jf: 1},
		{Code: unix.BPF_RET, K: without},
		{Code: unix.BPF_RET, K: withFlags},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install the filter: %w", errno)
	}
	return unix.Exec(os.Args[0], append(os.Args[:1], args...), os.Environ())
}

func TestOldKernels(t *testing.T) {
	for version, want := range map[string]string{"5.4": "PASS", "5.2": "Linux 5.3 or later is needed"} {
		out, err := exec.CommandContext(timeoutContext(t), os.Args[0], onOldKernel, version, "-test.run=^TestCommand$").
			CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("Linux %s: %v, without %q:\n%s", version, err, want, out)
		}
	}
}
