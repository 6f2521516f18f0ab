package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// On macOS, a fleet runs only on loopback and without disks of its own.
var errNeedsLinux = errors.New("namespaces, lines and disks need Linux")

const unmountLazily = unix.MNT_FORCE

type root struct{}

func (*root) enter() error { return nil }
func (*root) close()       {}

type cable struct{ site atomic.Pointer[site] }

func newCable(_, _ *namespace, _ string) (*cable, error) { return nil, errNeedsLinux }

func (*cable) close()                     {}
func (*cable) setLine(Line) error         { return errNeedsLinux }
func (*cable) setCarrier(bool) error      { return errNeedsLinux }
func (*namespace) flushFilter() error     { return errNeedsLinux }
func (*filler) consumeSpace() error       { return errNeedsLinux }
func (*syncDelay) intercept(string) error { return errNeedsLinux }
func requireTun() error                   { return errNeedsLinux }
func enterNetns(int) error                { return errNeedsLinux }
func syncFileSystem(int) error            { return errNeedsLinux }
func mountTmpfs(string) error             { return errNeedsLinux }

func identifyFile(path string) (string, error) {
	var stat unix.Stat_t
	err := unix.Stat(path, &stat)
	return fmt.Sprint(stat.Ino, stat.Btim), err
}

func executableOf(pid int) string {
	out, _ := exec.Command("/bin/ps", "-ww", "-o", "comm=", "-p", strconv.Itoa(pid)).Output()
	return strings.TrimSpace(string(out))
}

// processesBelow sees only command lines, which is enough for nodes, agents and demodb. A zombie has none.
func processesBelow(dir string) (pids []int) {
	out, _ := exec.Command("/bin/ps", "-A", "-ww", "-o", "pid=", "-o", "args=").Output()
	for line := range strings.Lines(string(out)) {
		var pid int
		if _, err := fmt.Sscan(line, &pid); err == nil && pid != os.Getpid() && strings.Contains(line, dir+"/") {
			pids = append(pids, pid)
		}
	}
	return pids
}
