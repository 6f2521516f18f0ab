//go:build linux || darwin

package playground

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const dirPrefix = "witness-demo-"

// workspace owns the temporary directory and the ports of a playground, and starts its processes.
type workspace struct {
	dir     string
	cleaner *exec.Cmd
	inUse   *os.File // see inUseFD
	ports   []io.Closer
}

func newWorkspace() (*workspace, error) {
	// The databases' Unix sockets are below the directory, and their paths are limited to about 100 bytes. PostgreSQL
	// also splits them at commas.
	parent := os.TempDir()
	if !regexp.MustCompile(`^/[\w/.-]{0,48}$`).MatchString(parent) {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(filepath.Clean(parent), dirPrefix)
	if err != nil {
		return nil, err
	}
	w := &workspace{dir: dir}
	if err = w.linkPrograms(); err == nil {
		err = w.startCleaner()
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return w, nil
}

func (w *workspace) path(names ...string) string {
	return filepath.Join(w.dir, filepath.Join(names...))
}
func (w *workspace) program(name string) string { return w.path("bin", name) }

func (w *workspace) linkPrograms() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	err = os.Mkdir(w.path("bin"), 0o700)
	names := []string{ctlProgram, nodeProgram, agentProgram, databaseProgram, supervisorProgram, cleanerProgram}
	for _, name := range names {
		err = cmp.Or(err, os.Symlink(self, w.program(name)))
	}
	return err
}

func (w *workspace) startCleaner() error {
	unused, inUse, err := os.Pipe()
	if err != nil {
		return err
	}
	defer unused.Close()
	w.inUse, w.cleaner = inUse, exec.Command(w.program(cleanerProgram), w.dir)
	w.cleaner.Stdin = unused
	w.cleaner.Stderr = os.Stderr
	w.cleaner.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return w.cleaner.Start()
}

// remove returns when all processes have exited and the directory is gone. Their contexts must have been canceled.
func (w *workspace) remove() error {
	err := errors.Join(w.inUse.Close(), w.cleaner.Wait())
	for _, port := range w.ports {
		_ = port.Close()
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", w.dir, err)
	}
	return nil
}

// reserveAddress returns a free TCP address. It stays free while its server is down: the port is below the ephemeral
// range, and other playgrounds skip it because this one holds the UDP port of the same number.
func (w *workspace) reserveAddress() (address netip.AddrPort, err error) {
	const first, count = 30000, 2768
	for i := range count {
		// The PID keeps a new playground away from the ports of one that is just being cleaned up.
		port := first + (os.Getpid()*64+i)%count
		address = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(port))
		var claim, probe io.Closer
		if claim, err = net.ListenPacket("udp", address.String()); err != nil {
			continue
		}
		w.ports = append(w.ports, claim)
		if probe, err = net.Listen("tcp", address.String()); err == nil {
			return address, probe.Close()
		}
	}
	return netip.AddrPort{}, fmt.Errorf("find a free port from %d to %d: %w", first, first+count-1, err)
}

// command returns a supervised command for start or run, detached from the user's terminal and environment.
func (w *workspace) command(argv ...string) *exec.Cmd {
	cmd := exec.Command(w.program(supervisorProgram), argv...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	if zone, ok := os.LookupEnv("TZ"); ok {
		cmd.Env = append(cmd.Env, "TZ="+zone)
	}
	return cmd
}

// process is a supervised command with all its descendants.
type process struct {
	pid    int    // of the supervisor
	kill   func() // does not wait
	exited chan struct{}
	// Valid once exited is closed:
	err    error
	killed bool
}

// start starts a command, which is killed when ctx ends.
func (w *workspace) start(ctx context.Context, cmd *exec.Cmd) (*process, error) {
	stopped, stop, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stopped.Close()
	cmd.ExtraFiles = []*os.File{stopped, w.inUse}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, stop.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = stop.Close() })
	p := &process{pid: cmd.Process.Pid, kill: cancel, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		p.killed = ctx.Err() != nil
		cancel()
		close(p.exited)
	}()
	return p, nil
}

// run runs a command to its end.
func (w *workspace) run(ctx context.Context, cmd *exec.Cmd) error {
	p, err := w.start(ctx, cmd)
	if err != nil {
		return err
	}
	<-p.exited
	return cmp.Or(context.Cause(ctx), p.err)
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

const pollInterval = 50 * time.Millisecond

// poll waits until done returns true.
func poll(ctx context.Context, done func() bool) error {
	for !done() {
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// runAll calls do for all items at once, and returns the error of the first item that failed.
func runAll[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var running sync.WaitGroup
	for i, item := range items {
		running.Go(func() { errs[i] = do(item) })
	}
	running.Wait()
	return cmp.Or(errs...)
}
