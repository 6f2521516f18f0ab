//go:build linux

package host

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// restartDelay is RestartSec of the agent's unit.
const restartDelay = 100 * time.Millisecond

// unit is a service. It has no WatchdogSec, so a frozen process stays frozen.
type unit struct {
	name, command string
	notifies      bool // Type=notify
	restarts      bool // Restart=always
	store         descriptorStore

	mu      sync.Mutex
	enabled bool     // has no effect on a boot
	process *process // nil: stopped
}

// process is one run of a unit.
type process struct {
	cmd             *exec.Cmd
	ready, ended    chan struct{}
	stopped, killed atomic.Bool
}

func (p *process) isRunning() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// sendSignal signals the process if it runs. After SIGKILL it waits for the end.
func (p *process) sendSignal(signal syscall.Signal) {
	if !p.isRunning() {
		return
	}
	p.killed.Store(signal == syscall.SIGKILL)
	_ = p.cmd.Process.Signal(signal) // fails only if the process has just ended
	if signal == syscall.SIGKILL {
		<-p.ended
	}
}

// startLocked starts the unit unless it runs, and waits until it is ready.
func (u *unit) startLocked() error {
	if u.process.isRunning() {
		return nil
	}
	log, err := openLog(logPath(u.name))
	if err != nil {
		return err
	}
	defer log.Close()
	path := "/run/lab/" + u.name
	_ = os.Remove(path) // of the previous run
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	if err != nil {
		return err
	}
	cmd := exec.Command("sh", "-c", "LISTEN_PID=$$ exec "+u.command)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), "NOTIFY_SOCKET="+path, "FDSTORE=8")
	if names, files := u.store.list(); len(files) > 0 {
		cmd.ExtraFiles = files
		cmd.Env = append(cmd.Env, fmt.Sprint("LISTEN_FDS=", len(files)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	}
	if err := cmd.Start(); err != nil {
		return errors.Join(err, socket.Close())
	}
	p := &process{cmd: cmd, ready: make(chan struct{}), ended: make(chan struct{})}
	u.process = p
	go u.superviseProcess(p, socket)
	if !u.notifies {
		return nil
	}
	select {
	case <-p.ready:
		return nil
	case <-p.ended:
		return fmt.Errorf("%s did not start: %v", u.name, cmd.ProcessState)
	}
}

func (u *unit) stopLocked() {
	if p := u.process; p != nil {
		p.stopped.Store(true)
		p.sendSignal(syscall.SIGTERM)
		p.sendSignal(syscall.SIGCONT)
		<-p.ended
	}
	u.process = nil
}

// superviseProcess handles a process's notifications, records its end, and restarts the unit if it asks for that.
func (u *unit) superviseProcess(p *process, socket *net.UnixConn) {
	var reader sync.WaitGroup
	reader.Go(func() { u.store.readNotifications(socket, sync.OnceFunc(func() { close(p.ready) })) })
	failure := p.cmd.Wait()
	err := appendLog(logPath(u.name), FormatEnd(time.Now()))
	if !p.killed.Load() && (!p.stopped.Load() || failure != nil) {
		err = errors.Join(err, appendLog(logPath(Exits), fmt.Sprintf("%s: %v", u.name, p.cmd.ProcessState)))
	}
	_, sendErr := socket.WriteTo([]byte(lastNotification), socket.LocalAddr())
	if err = errors.Join(err, sendErr); err != nil {
		panic(err) // ends the host, which fails the run
	}
	reader.Wait()
	_ = socket.Close()
	close(p.ended)
	if !u.restarts {
		return
	}
	time.Sleep(restartDelay)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.process == p {
		if err := u.startLocked(); err != nil {
			fmt.Println(err)
		}
	}
}
