//go:build linux

// Package host runs Debian's cluster software on simulated hosts.
//
// A host has its own network, processes, IPC, host name, boot id, /dev, /run, /etc, /var/lib and /var/log. It has no
// watchdog device, and cannot reboot the real machine, load modules, set the clock or get real-time priority. It ends
// with the program that created it. A small service manager stands in for systemd.
package host

import (
	"context"
	_ "embed" // for the boot script
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/lab"
)

//go:embed boot.sh
var bootScript string

// Host is a simulated host. Its disk outlasts a power cut.
type Host struct {
	lab.Machine
	Name string

	dir      string
	programs string    // the first directory of PATH
	first    *exec.Cmd // process 1 of the latest boot
	manager  *rpc.Client
}

// New adds a host, powered off, to the fleet's network. It finds witness-agent in the directory programs.
func New(f *lab.Fleet, name, programs string) (*Host, error) {
	machine, err := f.NewMachine(name)
	h := &Host{Machine: machine, Name: name, dir: filepath.Join(f.Dir(), name), programs: programs}
	for _, dir := range []string{"/etc/corosync", "/etc/witnessd", "/var/lib/corosync", "/var/log"} {
		err = errors.Join(err, os.MkdirAll(h.Path(dir), 0o755))
	}
	return h, err
}

// Path returns the real path of a file below /etc/corosync, /etc/witnessd, /var/lib or /var/log.
func (h *Host) Path(file string) string { return filepath.Join(h.dir, file) }

// Log returns a unit's output in all boots, or the list of [Exits]. It is empty if nothing was logged.
func (h *Host) Log(name string) string {
	text, _ := os.ReadFile(h.Path(logPath(name)))
	return string(text)
}

// IsOn reports whether the host has power.
func (h *Host) IsOn() bool { return h.manager != nil }

// PowerOn boots the host, without starting a unit.
func (h *Host) PowerOn() error {
	self, err := os.Executable()
	if err == nil && h.first != nil {
		err = h.Reset()
	}
	if err != nil {
		return err
	}
	log, err := openLog(h.Path(logPath("boot")))
	if err != nil {
		return err
	}
	defer log.Close()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	outer, inner := os.NewFile(uintptr(ends[0]), "manager"), os.NewFile(uintptr(ends[1]), "lab")
	defer inner.Close()
	cmd := exec.Command("sh", "-c", bootScript, "boot.sh", h.Name, h.dir, self)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = inner, log, log
	cmd.Env = []string{"TZ=UTC", "PATH=" + h.programs + ":/run/lab/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid: true, Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS,
	}
	if err := h.Do(cmd.Start); err != nil {
		return errors.Join(err, outer.Close())
	}
	h.first, h.manager = cmd, rpc.NewClient(outer)
	return nil
}

// PowerOff kills all processes of the host. Its peers receive nothing, not even a reset.
func (h *Host) PowerOff() error {
	if !h.IsOn() {
		return nil
	}
	err := errors.Join(h.CutAll(), h.first.Process.Kill())
	killed := time.Now()
	_ = h.first.Wait() // reports the kill
	_ = h.manager.Close()
	h.manager = nil
	for _, unit := range []string{Corosync, Qdevice} {
		err = errors.Join(err, appendLog(h.Path(logPath(unit)), FormatEnd(killed)))
	}
	return err
}

// Run runs a command as root with the given standard input, and returns its output.
func (h *Host) Run(ctx context.Context, input string, args ...string) (string, error) {
	if !h.IsOn() {
		return "", fmt.Errorf("run %q: %s is off", args, h.Name)
	}
	var reply Reply
	select {
	case <-ctx.Done():
		return "", fmt.Errorf("run %q on %s: %w", args, h.Name, ctx.Err())
	case call := <-h.manager.Go(runMethod, Request{args, input}, &reply, nil).Done:
		if call.Error != nil {
			return "", fmt.Errorf("run %q on %s: %w\n%s", args, h.Name, call.Error, h.Log("boot"))
		}
	}
	if reply.Status != 0 {
		return reply.Output, fmt.Errorf("run %q on %s: exit status %d: %s", args, h.Name, reply.Status, reply.Output)
	}
	return reply.Output, nil
}

func logPath(name string) string { return "/var/log/" + name + ".log" }

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

func appendLog(path, line string) error {
	log, err := openLog(path)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(log, line)
	return errors.Join(err, log.Close())
}
