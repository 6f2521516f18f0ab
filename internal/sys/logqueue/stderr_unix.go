//go:build unix

package logqueue

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// guardStderr returns a private descriptor of standard error, and a function that points the original one at /dev/null
// while the log is blocked. Go's runtime writes a panic directly to descriptor 2, with all goroutines stopped, so the
// process would otherwise neither run nor exit.
func guardStderr() (out io.Writer, onBlocked func(bool)) {
	null, err := unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.Stderr, nil
	}
	private, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, unix.Stderr+1)
	if err != nil {
		_ = unix.Close(null)
		return os.Stderr, nil
	}
	return os.NewFile(uintptr(private), os.Stderr.Name()), func(blocked bool) {
		target := private
		if blocked {
			target = null
		}
		_ = unix.Dup2(target, unix.Stderr) // both stay open
	}
}
