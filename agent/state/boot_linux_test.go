package state

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/need"
)

const (
	bootTestDir     = "STATE_TEST_DIR"
	bootTestRelease = "STATE_TEST_RELEASE"
	bootTestKernel  = "STATE_TEST_KERNEL"
)

// bootScript defines the commands of TestBoot's scripts. Each start of an agent is a process of this test's binary.
const bootScript = `
agent() { "$TEST" -test.run='^TestBoot$'; }
old_agent() { sleep 0.05; ` + bootTestRelease + `=0.4.0 agent; sleep 0.05; }
within() { local flags=$1; shift; unshare $flags bash -ec "$*; true"; }
container() { within '-pfn --mount-proc' "$@"; }
hide_pids() { mount -t proc -o hidepid=2,gid=65534 proc /proc; }
confined_agent() { setpriv --bounding-set -all --inh-caps -all "$TEST" -test.run='^TestBoot$'; }
export -f agent old_agent within container hide_pids confined_agent
`

// TestBoot starts agents in real namespaces, all with the same directories. Each must find either the mark, the flags
// and the incarnation of the one before ("same"), or none of them ("new").
func TestBoot(t *testing.T) {
	need.Root(t, "namespaces")
	if dir := os.Getenv(bootTestDir); dir != "" {
		startLikeAnAgent(t, dir)
		return
	}
	need.Program(t, "unshare")
	need.Program(t, "setpriv")
	for name, c := range map[string]struct{ script, want string }{
		"agent restarts":               {"agent; agent", "new same"},
		"agent restarts in container":  {"container 'agent; agent'", "new same"},
		"container restarts":           {"container agent; container 'agent; agent'", "new new same"},
		"only the network is new":      {"within -n 'agent; agent'; within -n agent", "new same new"},
		"only the processes are new":   {"for i in 1 2; do within '-pf --mount-proc' agent; sleep 0.02; done", "new new"},
		"only the clock is new":        {"agent; within '-fT --boottime 99' 'agent; agent'", "new new same"},
		"PID 1 executes itself again":  {`container 'agent; exec bash -c "agent; true"'`, "new same"},
		"privileges differ":            {"container 'agent; confined_agent'", "new same"},
		"PID 1 is hidden":              {"container 'hide_pids; confined_agent; confined_agent'", "new new"},
		"/proc is not the container's": {"within -pf 'agent; agent'", "new new"},
		"upgrade and downgrade":        {"container 'old_agent; agent; agent; old_agent'", "new same same same"},
		"upgrade in a network":         {"within -n 'old_agent; agent'; within -n agent", "new same new"},
		"upgrade by a new container":   {"container old_agent; container 'agent; agent'", "new new same"},
		"upgrade by a new network":     {"within -n old_agent; within -n agent", "new new"},
		"upgrade, then a clock step": {`container 'old_agent; agent; touch -d yesterday $` + bootTestDir + `/main.*; agent'`,
			"new same same"},
		"upgrade, restart, clock step": {`container 'old_agent; agent'; container 'sleep 0.1; touch $` + bootTestDir +
			`/main.*; agent'`, "new same new"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "bash", "-ec", bootScript+c.script)
			cmd.Env = append(os.Environ(), "TEST="+os.Args[0], bootTestDir+"="+t.TempDir())
			out, err := cmd.CombinedOutput()
			var got []string
			for line := range strings.Lines(string(out)) {
				if found, ok := strings.CutPrefix(line, "boot: "); ok {
					got = append(got, strings.TrimSpace(found))
				}
			}
			if err != nil || strings.Join(got, " ") != c.want {
				t.Errorf("boots %q (%v), want %q\n%s", got, err, c.want, out)
			}
		})
	}
}

// TestCheckBoot checks that each kind of unknown boot is reported with its remedy.
func TestCheckBoot(t *testing.T) {
	need.Root(t, "namespaces")
	if kernel := os.Getenv(bootTestKernel); kernel != "" {
		if kernel == "old" {
			rejectSocketOptions(t)
		}
		fmt.Printf("known: %v, %v\n", currentBoot() != "", CheckBoot())
		return
	}
	need.Program(t, "unshare")
	need.Program(t, "setpriv")
	const check = `"$TEST" -test.run=^TestCheckBoot$`
	for _, c := range []struct{ kernel, script, want string }{
		{"new", "within -n '" + check + "'", "true, <nil>"},
		{"old", "container '" + check + "'", "true, <nil>"},
		{"old", "within -n '" + check + "'", "false, .*use Linux 5.14 or later"},
		{"new", "within -pf '" + check + "'", "false, .*mount the container's own"},
		{"new", "container 'hide_pids; setpriv --bounding-set -all --inh-caps -all " + check + "'", "false, .*hidepid"},
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", bootScript+c.script)
		cmd.Env = append(os.Environ(), "TEST="+os.Args[0], bootTestKernel+"="+c.kernel)
		if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile("known: "+c.want).Match(out) {
			t.Errorf("%s kernel, %s: got %s (%v), want %s", c.kernel, c.script, out, err, c.want)
		}
	}
}

// rejectSocketOptions makes getsockopt fail in this goroutine as Linux before 5.14 does for SO_NETNS_COOKIE.
func rejectSocketOptions(t *testing.T) {
	runtime.LockOSThread() // The filter ends with the thread.
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_GETSOCKOPT, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOPROTOOPT)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		t.Fatal(errno)
	}
}

// startLikeAnAgent prints what it finds of the previous agent, and leaves the same for the next.
func startLikeAnAgent(t *testing.T, dir string) {
	store := In(dir, dir)
	if os.Getenv(bootTestRelease) != "" {
		store = Store{stateDir: dir, runDir: dir, boot: clock.BootID()}
	}
	incarnation, err := store.Incarnation()
	former, _ := os.ReadFile(dir + "/seen")
	m := store.Mark("main")
	switch found := [...]bool{m.Load().Endless, m.WasAnswered(), m.WasStopped(), string(former) == incarnation}; found {
	case [...]bool{true, true, true, true}:
		fmt.Println("boot: same")
	case [len(found)]bool{}:
		fmt.Println("boot: new")
	default:
		t.Errorf("mark, flags and incarnation disagree: %v", found)
	}
	err = errors.Join(err, m.Write(lease.Renew{Epoch: 1, Endless: true}), m.NoteAnswered(true), m.NoteStopped(true),
		os.WriteFile(dir+"/seen", []byte(incarnation), 0o600))
	if err != nil {
		t.Error(err)
	}
}
