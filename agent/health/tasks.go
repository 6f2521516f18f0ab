package health

import (
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

const (
	// The sentinels are a database's oldest tasks. They include background workers that wake up at least once a second
	// while there is work, and a throttled task waits at most of its wakeups.
	maxSentinels = 8
	// minSentinelWait is how long they must have waited for a CPU, together, for all tasks to be read.
	minSentinelWait = 20 * time.Millisecond
	// The sentinels are chosen again after this many readings, since a server that starts has few tasks.
	sentinelReadings = 4
)

// taskTime has the scheduler's counters for a process or thread.
type taskTime struct{ used, waited time.Duration }

// taskTimes are counters by the file that they were read from.
type taskTimes map[string]taskTime

// TaskMeter measures how a database's processes and threads are scheduled. It needs no cgroup file system, which many
// containers lack. The zero value is ready to use.
type TaskMeter struct {
	pid       int
	readings  int
	sentinels []string
	last      taskTimes     // of the sentinels
	all       taskTimes     // nil unless the last call has read all tasks
	idle      time.Duration // when all was read
}

// Read returns the scheduling since the last call. It reads all tasks only with isInDoubt or if the sentinels have
// waited, and returns the zero value unless this call and the last one both did.
func (m *TaskMeter) Read(h HostCounters, pid int, isInDoubt bool) (s hosthealth.Scheduling) {
	if pid != m.pid {
		*m = TaskMeter{pid: pid}
	}
	sentinelWait := m.readSentinels(h)
	before := m.all
	idleBefore := m.idle
	m.all = nil
	if !isInDoubt && sentinelWait < minSentinelWait {
		return s
	}
	m.all, m.idle = h.readTaskTimes(h.listTasks(pid)), h.readIdleTime(pid)
	if before == nil || idleBefore == 0 {
		return s
	}
	for name, now := range m.all {
		was := before[name] // A new task has started from zero.
		s.Used += max(now.used-was.used, 0)
		s.LongestWait = max(s.LongestWait, now.waited-was.waited)
	}
	s.Idle = max(m.idle-idleBefore, 0)
	return s
}

// SeesProcess reports whether the database's process existed at the last reading.
func (m *TaskMeter) SeesProcess() bool { return len(m.last) > 0 }

// readSentinels returns how long the sentinels have waited since the last call.
func (m *TaskMeter) readSentinels(h HostCounters) (waited time.Duration) {
	if m.readings%sentinelReadings == 0 {
		tasks := h.listTasks(m.pid)
		m.sentinels = tasks[:min(len(tasks), maxSentinels)]
	}
	m.readings++
	before := m.last
	m.last = h.readTaskTimes(m.sentinels)
	for name, now := range m.last {
		if was, known := before[name]; known {
			waited += now.waited - was.waited
		}
	}
	return waited
}

// listTasks returns the schedstat files of a process's threads and then of its children, each with the oldest first.
func (h HostCounters) listTasks(pid int) (names []string) {
	id := strconv.Itoa(pid)
	dir, err := os.Open(h.Root + "/proc/" + id + "/task")
	if err != nil {
		return nil
	}
	defer dir.Close()
	threads, _ := dir.Readdirnames(0) // A process that has exited has none.
	for _, thread := range threads {
		names = append(names, "/proc/"+id+"/task/"+thread+"/schedstat")
	}
	for child := range strings.FieldsSeq(h.read("/proc/" + id + "/task/" + id + "/children")) {
		names = append(names, "/proc/"+child+"/schedstat")
	}
	return names
}

// readTaskTimes leaves out the tasks that have exited. There may be thousands, and procfs would add a system call and a
// regular expression for each.
func (h HostCounters) readTaskTimes(names []string) taskTimes {
	times := make(taskTimes, len(names))
	for _, name := range names {
		if fields := strings.Fields(h.read(name)); len(fields) > 0 {
			times[name] = taskTime{time.Duration(numberAt(fields, 0)), time.Duration(numberAt(fields, 1))}
		}
	}
	return times
}

// readIdleTime returns the mean idle time, since the boot, of the CPUs that a process may use; 0: unknown.
func (h HostCounters) readIdleTime(pid int) time.Duration {
	if pid == 0 {
		return 0
	}
	cpus := h.readStat().CPU
	var idle float64 // in seconds: the nanoseconds of many CPUs can overflow
	var count int
	for _, allowed := range readProcess(h, pid, procfs.Proc.NewStatus).CpusAllowedList {
		if cpu, isOnline := cpus[int64(allowed)]; isOnline {
			idle += cpu.Idle + cpu.Iowait
			count++
		}
	}
	return fromSeconds(idle / float64(max(count, 1)))
}
