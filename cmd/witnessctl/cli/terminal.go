package cli

import (
	"os"

	"golang.org/x/term"
)

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// terminalSize returns zeros if f is no terminal.
func terminalSize(f *os.File) (width, height int) {
	width, height, _ = term.GetSize(int(f.Fd()))
	return width, height
}
