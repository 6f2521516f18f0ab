package cli

import (
	"os"

	"golang.org/x/sys/windows"
)

// enableEscapes makes a console interpret ANSI escape sequences. Old consoles cannot, but are still terminals.
func enableEscapes(f *os.File) {
	console := windows.Handle(f.Fd())
	var mode uint32
	if windows.GetConsoleMode(console, &mode) == nil {
		_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	}
}
