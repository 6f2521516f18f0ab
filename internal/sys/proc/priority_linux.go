package proc

import (
	"os"
	"os/exec"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	highest = -20
	// shortestSlice lets a thread that wakes up run next, on Linux 6.12 and later. By its nice value alone, it waited
	// twenty times as long behind 400 busy threads.
	shortestSlice = 100 * time.Microsecond
)

// RaisePriority gives this process the highest priority, if it may. Linux keeps a nice value for each thread, which new
// threads inherit.
func RaisePriority() {
	for range 2 { // The second pass finds the threads that were started during the first.
		setThreads("self", highest, shortestSlice)
	}
}

// ResetPriority gives a new child process the ordinary priority, which its own children then inherit.
func ResetPriority(pid int) {
	setThreads(strconv.Itoa(pid), 0, 0)
	_ = unix.Setpriority(unix.PRIO_PGRP, pid, 0) // If it leads a group, this includes what it has started already.
}

// DropPriority is [ResetPriority] for a tool or hook, which also loses the agent's protection from the OOM killer.
func DropPriority(pid int) {
	ResetPriority(pid)
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte("0"), 0)
}

// StartAtNormalPriority starts a tool, and calls [DropPriority].
func StartAtNormalPriority(cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	DropPriority(cmd.Process.Pid)
	return nil
}

// RunAtNormalPriority is [StartAtNormalPriority], and waits for the command.
func RunAtNormalPriority(cmd *exec.Cmd) error {
	if err := StartAtNormalPriority(cmd); err != nil {
		return err
	}
	return cmd.Wait()
}

// setThreads sets the nice value and the time slice of each thread. A slice of 0 is the kernel's default.
func setThreads(process string, nice int, slice time.Duration) {
	threads, _ := os.ReadDir("/proc/" + process + "/task")
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		if err != nil {
			continue
		}
		_ = unix.Setpriority(unix.PRIO_PROCESS, tid, nice)
		if attr, err := unix.SchedGetAttr(tid, 0); err == nil && attr.Policy == unix.SCHED_NORMAL {
			attr.Runtime = uint64(slice)
			_ = unix.SchedSetAttr(tid, attr, 0)
		}
	}
}
