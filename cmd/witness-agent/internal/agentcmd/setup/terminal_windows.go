package setup

import (
	"os"

	"golang.org/x/sys/windows"
)

func isTerminal(f *os.File) bool {
	var mode uint32
	return windows.GetConsoleMode(windows.Handle(f.Fd()), &mode) == nil
}

// hideInput turns a console's echo off until restore is called.
func hideInput(console *os.File) (restore func() error, err error) {
	handle := windows.Handle(console.Fd())
	var before uint32
	if err := windows.GetConsoleMode(handle, &before); err != nil {
		return nil, err
	}
	restore = func() error { return windows.SetConsoleMode(handle, before) }
	return restore, windows.SetConsoleMode(handle, before&^windows.ENABLE_ECHO_INPUT)
}
