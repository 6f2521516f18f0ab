//go:build linux

package testenv

import (
	"flag"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// This file provides the directory in which a package's tests run real database servers.

// remover waits for EOF on its input, kills the processes that work below $0, and removes that directory and the
// Debian clusters named after it.
const remover = `cat
for p in /proc/[0-9]*; do
	case $(readlink "$p/cwd") in "$0"*) kill -9 "${p#/proc/}" ;; esac
done
grep -o " $0/[^ ]*" /proc/mounts | xargs -r umount -l
rm -rf "$0" /etc/postgresql/*/"${0##*/}"* 2>/dev/null || { sleep 1; rm -rf "$0"; }`

// RunInScratchDir is for TestMain. It creates the directory, passes it to begin, and runs atOnce tests in parallel
// unless -parallel is set. The tests mostly wait for servers, so one per CPU would be too few.
//
// Servers outlive their agent, so a separate process kills everything that works in the directory, however the
// tests exit. Pdeathsig would fire too early, when the starting thread exits.
func RunInScratchDir(m *testing.M, prefix, atOnce string, begin func(dir string)) int {
	flag.Parse()
	chosen := false
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "test.parallel" })
	if !chosen {
		if err := flag.Set("test.parallel", atOnce); err != nil {
			panic(err)
		}
	}
	dir, clean, err := createDir(prefix)
	if err != nil {
		panic(err)
	}
	defer clean()
	begin(dir)
	return m.Run()
}

func createDir(prefix string) (dir string, clean func(), err error) {
	if dir, err = os.MkdirTemp(parentDir(), prefix); err != nil {
		return "", nil, err
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		return "", nil, err
	}
	cleaner := exec.Command("sh", "-c", remover, dir)
	cleaner.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Keep Ctrl-C from reaching the remover.
	input, err := cleaner.StdinPipe()
	if err != nil {
		return "", nil, err
	}
	return dir, func() { _ = input.Close(); _ = cleaner.Wait() }, cleaner.Start()
}

// parentDir prefers tmpfs: on a disk, creating a database's files takes longer than the tests.
func parentDir() string {
	var fs unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &fs); err == nil && fs.Bavail*uint64(fs.Bsize) > 2<<30 {
		return "/dev/shm"
	}
	return "/tmp"
}
