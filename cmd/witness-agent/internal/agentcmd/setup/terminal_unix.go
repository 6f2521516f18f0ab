//go:build unix

package setup

import (
	"os"

	"golang.org/x/sys/unix"
)

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), getTermios)
	return err == nil
}

// hideInput turns a terminal's echo off until restore is called.
func hideInput(terminal *os.File) (restore func() error, err error) {
	fd := int(terminal.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}
	hidden := *before
	hidden.Lflag &^= unix.ECHO
	restore = func() error { return unix.IoctlSetTermios(fd, setTermios, before) }
	return restore, unix.IoctlSetTermios(fd, setTermios, &hidden)
}
