//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/testenv"
)

// A host is one machine. Its disk is an overlay on the base image.
type host struct {
	name, address string
	dir           string // its disk, its changes and its console
	group         string // its control group's path below each hierarchy

	power sync.WaitGroup // while it runs
}

func (h *host) disk(name string) string { return filepath.Join(h.dir, "disk", name) }

// createDisk mounts the overlay, and configures the host name, network and SSH key.
func (h *host) createDisk(common, key string, names string) error {
	// With the last one the journal outlives a reboot.
	for _, d := range []string{"disk", "work", "changes/var/log/journal"} {
		if err := os.MkdirAll(filepath.Join(h.dir, d), 0o755); err != nil {
			return err
		}
	}
	// Without redirect_dir, a directory of the image could not be renamed.
	options := fmt.Sprintf("redirect_dir=on,lowerdir=%s,upperdir=%s/changes,workdir=%s/work", common, h.dir, h.dir)
	if err := mount("overlay", h.disk(""), "overlay", options); err != nil {
		return err
	}
	for name, text := range map[string]string{
		"etc/hostname": h.name + "\n",
		"etc/hosts":    "127.0.0.1 localhost\n" + names,
		"etc/systemd/network/10-machine.network": "[Match]\nName=host0\n[Network]\nLinkLocalAddressing=no\nAddress=" +
			h.address + "/24\n",
		"root/.ssh/authorized_keys": key,
	} {
		if err := os.MkdirAll(filepath.Dir(h.disk(name)), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(h.disk(name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// rebootStatus is systemd-nspawn's exit code for a reboot.
const rebootStatus = 133

// start turns the machine on. It is started again when it reboots, and stays off when it is turned off.
func (h *host) start() error {
	console, err := os.OpenFile(filepath.Join(h.dir, "console"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	// The shell joins the machine's control groups first, or all machines would share one.
	const join = `for h in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
		[ -e "$h/cgroup.procs" ] || continue
		mkdir -p "$h/$0" && echo $$ >"$h/$0/cgroup.procs" || exit
	done
	exec systemd-nspawn "$@"`
	boot := func() error {
		//nolint:noctx // It ends with the namespaces.
		cmd := exec.Command("sh", "-c", join, h.group, "--quiet", "--directory="+h.disk(""), "--machine="+h.name, "--boot",
			"--register=no", "--keep-unit", "--network-bridge="+bridge, "--resolv-conf=off", "--timezone=off",
			"--link-journal=no", "--console=pipe")
		cmd.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
		cmd.Stdout, cmd.Stderr = console, console
		return cmd.Run()
	}
	h.power.Go(func() {
		defer console.Close()
		for {
			exit, ended := errors.AsType[*exec.ExitError](boot())
			if !ended || exit.ExitCode() != rebootStatus {
				return
			}
		}
	})
	return nil
}

// switchOff simulates a power loss. It removes the network link first, so that peers get no TCP reset, and then
// kills all processes.
func (h *host) switchOff(ctx context.Context) error {
	first, err := h.firstProcess()
	if err != nil {
		return err
	}
	unplug := exec.CommandContext(ctx, "nsenter", "--net", "--target", strconv.Itoa(first), "ip", "link", "del", "host0")
	if _, err := runCommand(unplug); err != nil {
		return err
	}
	if err := unix.Kill(first, unix.SIGKILL); err != nil {
		return fmt.Errorf("switch %s off: %w", h.name, err)
	}
	h.power.Wait()
	return nil
}

// firstProcess returns the id of the machine's systemd, whose exit kills all its processes.
func (h *host) firstProcess() (int, error) {
	for _, hierarchy := range hierarchies {
		text, _ := os.ReadFile(filepath.Join(hierarchy, h.group, "payload/init.scope/cgroup.procs"))
		if ids := strings.Fields(string(text)); len(ids) > 0 {
			return strconv.Atoi(ids[0])
		}
	}
	return 0, fmt.Errorf("%s: its systemd is not found in the control group %s", h.name, h.group)
}

// waitForSSH waits until SSH logins succeed.
func (h *host) waitForSSH(ctx context.Context) error {
	return testenv.Poll(ctx, 2*time.Minute, func() error { _, err := h.run(ctx, "true"); return err })
}

// reboot reboots the machine and waits for SSH.
func (h *host) reboot(ctx context.Context) error {
	const boot = "cat /proc/sys/kernel/random/boot_id; stat -c %Y /proc/1"
	before, err := h.run(ctx, boot)
	if err != nil {
		return err
	}
	// The session may end before the command.
	_, _ = h.run(ctx, "systemctl reboot")
	return testenv.Poll(ctx, 5*time.Minute, func() error {
		now, err := h.run(ctx, boot)
		return cmp.Or(err, testenv.Want(now != before, "%s has not rebooted", h.name))
	})
}

// readCgroupAttr reads an extended attribute that systemd has set on a control group.
func (h *host) readCgroupAttr(group, name string) (string, error) {
	for _, hierarchy := range hierarchies {
		value := make([]byte, 64)
		n, err := unix.Getxattr(filepath.Join(hierarchy, h.group, "payload", group), name, value)
		if err == nil {
			return string(value[:n]), nil
		}
	}
	return "", fmt.Errorf("%s: no control group %s has %s", h.name, group, name)
}

// run runs a script on the host as root.
func (h *host) run(ctx context.Context, script string) (string, error) {
	return runCommand(exec.CommandContext(ctx, "ssh", "root@"+h.name, script))
}

// runCommand returns a command's output, and includes it in any error.
func runCommand(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, text)
	}
	return text, nil
}
