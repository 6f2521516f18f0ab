package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const rootNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS

// initScript builds a root file system in the directory $1, names the host $2 and shares the other arguments with it.
// It then collects orphaned processes until its input is closed.
const initScript = `mount --make-rprivate /
mount -t tmpfs -o mode=755,size=4g root "$1"; cd "$1"; hostname "$2"; shift 2
umask 022
mkdir -p usr proc sys dev etc/alternatives etc/systemd/system run root home srv var/lib var/log .lab/upper .lab/work
mkdir -m 1777 tmp var/tmp; mkdir .lab/old; ln -s /run var/run
for name in /bin /sbin /lib*; do [ ! -L "$name" ] || cp -P "$name" .; done
for name in passwd group nsswitch.conf ld.so.cache localtime os-release services; do
	[ ! -e /etc/$name ] || cp /etc/$name etc
done
mount -t overlay -o lowerdir=/usr,upperdir=.lab/upper,workdir=.lab/work usr usr
mount -t proc proc proc; mount --bind /dev dev; mount -t tmpfs shm dev/shm
for dir in /sys /etc/alternatives; do mount --bind -o ro $dir .$dir; done
for dir; do mkdir -p ".$dir"; mount --bind "$dir" ".$dir"; done
pivot_root . .lab/old; cd /; umount -l /.lab/old
echo ready; cat; exit`

// root holds a host's own mounts, process IDs and host name. Its init process is outside the host's network, so that
// the files survive a power cut. Everything goes away with this process, however that ends.
type root struct {
	init  *exec.Cmd
	input io.Closer
	pidfd *os.File
}

// CreateRoot gives a host of an unmanaged lab a root file system of its own, in memory. It has this machine's /usr,
// whose changes stay private, a minimal /etc, the fleet's directory and programs, and the shared directories.
// Everything that then runs on the host, [Machine.Do] included, sees only those files and the host's own processes.
// The agent reads the configuration that `witness-agent setup` writes.
func (h *Host) CreateRoot(shared ...string) error {
	if h.space == nil {
		return errors.New("a root file system needs namespaces")
	}
	fd, output := -1, new(strings.Builder)
	args := []string{"-ec", initScript, "init", filepath.Join(h.dir, "root"), h.Name, h.fleet.dir, h.fleet.bin}
	cmd := exec.Command("sh", append(args, shared...)...)
	cmd.Stderr, cmd.SysProcAttr = output, &syscall.SysProcAttr{Cloneflags: rootNamespaces, PidFD: &fd, Setsid: true}
	input, errInput := cmd.StdinPipe()
	ready, errReady := cmd.StdoutPipe()
	err := errors.Join(errInput, errReady, os.Mkdir(filepath.Join(h.dir, "root"), 0o755))
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("create the root of %s: %w", h.Name, err)
	}
	r := &root{init: cmd, input: input, pidfd: os.NewFile(uintptr(fd), "init")}
	if _, err := bufio.NewReader(ready).ReadString('\n'); err != nil {
		r.close()
		return fmt.Errorf("create the root of %s: %s", h.Name, output)
	}
	h.space.root, h.config, h.HTTP = r, "/etc/witnessd/witness-agent.yaml", "127.0.0.1:7413"
	return nil
}

// enter moves the calling thread into the root, if there is one. The thread must never run another goroutine.
func (r *root) enter() error {
	if r == nil {
		return nil
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil { // threads share their root directory
		return err
	}
	return withDescriptor(r.pidfd, func(fd int) error { return unix.Setns(fd, rootNamespaces) })
}

func (r *root) close() {
	if r != nil {
		_, _, _ = r.input.Close(), r.init.Wait(), r.pidfd.Close() // the fleet may have killed it
	}
}
