//go:build linux

package process

import (
	"bytes"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// A server is saturated if this many of its threads and processes want a CPU at once, both for each CPU and in all.
// An answer takes a second only at several times as many, and a few sessions that spin do not reach it.
const (
	saturationPerCPU = 8
	minSaturation    = 16
)

func taskPath(pid int, tid, name string) string {
	return "/proc/" + strconv.Itoa(pid) + "/task/" + tid + "/" + name
}

// ListChildren returns the IDs of a single-threaded process's children, the oldest first.
func ListChildren(pid int) []string {
	text, _ := os.ReadFile(taskPath(pid, strconv.Itoa(pid), "children")) // No list is no evidence.
	return strings.Fields(string(text))
}

// listTasks returns the stat files of a process's threads and children, with the newest last.
func listTasks(pid int) (paths []string) {
	if dir, err := os.Open(taskPath(pid, "", "")); err == nil {
		defer dir.Close()
		threads, _ := dir.Readdirnames(0) // Likewise.
		for _, tid := range threads {
			paths = append(paths, taskPath(pid, tid, "stat"))
		}
	}
	for _, child := range ListChildren(pid) {
		paths = append(paths, "/proc/"+child+"/stat")
	}
	return paths
}

// CanWork reports whether a server has neither exited nor been suspended.
func (r *Run) CanWork() bool {
	p, err := Read(r.PID)
	return err == nil && r.Alive() && !p.Suspended()
}

// IsSaturated reports whether far more of a server's threads and children want a CPU than there are CPUs.
func IsSaturated(pid int) bool { return areSaturated(listTasks(pid)) }

// areSaturated reads the tasks in random order and stops at the threshold, so it is cheapest when CPU time is scarce.
func areSaturated(paths []string) bool {
	missing := max(minSaturation, saturationPerCPU*runtime.NumCPU())
	for read, i := range rand.Perm(len(paths)) {
		if len(paths)-read < missing {
			return false
		}
		text, _ := os.ReadFile(paths[i]) // A task that has exited wants no CPU.
		if bytes.HasPrefix(text[bytes.LastIndexByte(text, ')')+1:], []byte(" R")) {
			missing--
		}
		if missing == 0 {
			return true
		}
	}
	return false
}

// Acceptor tells why a test connection is pending: the server is short of CPU time, or its main thread accepts no
// connections. The zero value is ready to use.
type Acceptor struct {
	sleeps  uint64        // the main thread's voluntary context switches, before the test connection
	newest  string        // the task that the server had started last
	excused time.Duration // since it started that task
}

// Begin must be called before each test connection.
func (a *Acceptor) Begin(pid int) {
	_, sleeps := ReadMainThread(pid)
	*a = Acceptor{sleeps: sleeps}
}

// Excuses reports whether saturation explains a further wait. A main thread that has not woken up for the connection
// is hung, and one that starts no session for [hosthealth.ComputingTimeout] is taken to spin.
func (a *Acceptor) Excuses(pid int, wait time.Duration) bool {
	state, sleeps := ReadMainThread(pid)
	if state != "R" && sleeps == a.sleeps {
		return false
	}
	tasks := listTasks(pid)
	if !areSaturated(tasks) {
		return false
	}
	if newest := tasks[len(tasks)-1]; newest != a.newest {
		a.newest = newest
		a.excused = 0
	}
	a.excused += wait
	return a.excused <= hosthealth.ComputingTimeout
}

// ReadMainThread returns the state of a process's main thread, and how often it has gone to sleep. procfs does not
// read the state from this file.
func ReadMainThread(pid int) (state string, sleeps uint64) {
	text, _ := os.ReadFile(taskPath(pid, strconv.Itoa(pid), "status")) // Unreadable: the thread seems never to run.
	for line := range strings.Lines(string(text)) {
		switch name, value, _ := strings.Cut(line, ":\t"); name {
		case "State":
			state, _, _ = strings.Cut(value, " ")
		case "voluntary_ctxt_switches":
			sleeps, _ = strconv.ParseUint(strings.TrimSpace(value), 10, 64)
		}
	}
	return state, sleeps
}
