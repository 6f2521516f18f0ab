package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// process is one program that the fleet started itself.
type process struct {
	cmd    *exec.Cmd
	done   chan struct{}
	ending atomic.Bool // the lab has told it to exit, or killed it
}

// killedAt holds when the lab last killed a process that it had found by its ID.
var killedAt sync.Map

// program describes a command to run.
type program struct {
	space *namespace // nil: the machine's own network
	log   string     // file that its output is appended to
	pipe  *logPipe   // carries its output to that file; nil: it writes there itself
	syncs *syncDelay // needs a namespace; nil: its syncs are not intercepted
	path  string
	args  []string
	env   []string // besides the fleet's own
	// before is a wrapper command, such as nice, that execs path.
	before []string
	// onExit is told how the process has ended, and whether the lab had asked for that.
	onExit func(state *os.ProcessState, requested bool)
}

// startProcess runs a program in a session of its own, with its output in a file.
func startProcess(p program) (*process, error) {
	if p.pipe != nil {
		p.log = p.pipe.path
	}
	f, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	line := append(append([]string{}, p.before...), append([]string{p.path}, p.args...)...)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = f, f
	cmd.Env = append(os.Environ(), p.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	began := time.Now()
	err = p.space.runInside(func() error {
		if p.syncs != nil {
			if err := p.syncs.intercept(p.path); err != nil {
				return err
			}
		}
		return cmd.Start()
	})
	if err != nil {
		return nil, err
	}
	started := &process{cmd: cmd, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		p.pipe.flush()
		at, killed := killedAt.LoadAndDelete(cmd.Process.Pid)
		if p.onExit != nil {
			p.onExit(cmd.ProcessState, started.ending.Load() || killed && at.(time.Time).After(began))
		}
		close(started.done)
	}()
	return started, nil
}

func (p *process) signal(s syscall.Signal) {
	if p != nil {
		if s != syscall.SIGSTOP && s != syscall.SIGCONT && s != syscall.SIGHUP {
			p.ending.Store(true)
		}
		_ = p.cmd.Process.Signal(s)
	}
}

func (p *process) wait() {
	if p != nil {
		<-p.done
	}
}

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	p.wait()
}

// killBelow kills every process that works in a directory below dir, or names it on its command line. That
// finds the databases which agents have started, and all their children.
func killBelow(dir string) {
	killAll(func() []int { return processesBelow(dir) })
}

// killAll repeats until find returns nothing, because a process may fork during a scan.
func killAll(find func() []int) {
	for range 50 {
		pids := find()
		if len(pids) == 0 {
			return
		}
		for _, pid := range pids {
			killedAt.Store(pid, time.Now())
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(time.Millisecond)
	}
}

// programBelow returns the process below dir that runs a program.
func programBelow(dir, program string) (int, error) {
	for _, pid := range processesBelow(dir) {
		if filepath.Base(executableOf(pid)) == program {
			return pid, nil
		}
	}
	return 0, fmt.Errorf("no %s process below %s", program, dir)
}

// findProcesses lists the other live processes that match wanted.
func findProcesses(wanted func(pid string) bool) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() || !wanted(e.Name()) {
			continue
		}
		stat, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "stat"))
		if strings.Contains(string(stat), ") Z ") {
			continue // zombie
		}
		pids = append(pids, pid)
	}
	return pids
}
