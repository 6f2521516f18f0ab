package process

import (
	"os"
	"strconv"
)

// WorksIn reports whether a process has dir as its working directory. A container's server may use the same path for
// another directory, and must not be fenced. For any other process only /proc is read, because the disk may hang.
func WorksIn(pid int, dir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	if cwd, err := os.Readlink(proc + "/cwd"); err != nil || cwd != dir {
		return false
	}
	return !provenDifferent(proc+"/ns/pid", "/proc/self/ns/pid") || !provenDifferent(proc+"/cwd", dir)
}

// provenDifferent is false in doubt, so that a server which may be ours is fenced.
func provenDifferent(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && !os.SameFile(x, y)
}
