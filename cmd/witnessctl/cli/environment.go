package cli

import (
	"context"
	"io"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/cmd/witnessctl/bundle"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// environment holds the process's dependencies on its machine, which tests replace.
type environment struct {
	in       io.Reader
	out, err io.Writer
	// Prompts, colors and redrawing are used only on terminals.
	inTerminal, outTerminal, errTerminal bool
	size                                 func() (width, height int) // of the terminal
	getenv                               func(string) string
	home                                 string         // home directory; may be empty
	by                                   string         // default of --by
	zone                                 *time.Location // in which times are printed

	dial             func(ctx context.Context, address string) (net.Conn, error) // nil: TCP
	ignoreBrokenPipe func() (stop func())                                        // see hangup.Unread
	runProgram       func(ctx context.Context, w io.Writer, command ...string) error

	credentials credentials.TransportCredentials // if nil, they are loaded from the certificate directory
}

func systemEnvironment() environment {
	home, err := os.UserHomeDir()
	if err != nil {
		home = "" // a service account may have none; flags and variables still work
	}
	enableEscapes(os.Stdout)
	enableEscapes(os.Stderr)
	return environment{
		in: os.Stdin, out: os.Stdout, err: os.Stderr,
		inTerminal: isTerminal(os.Stdin), outTerminal: isTerminal(os.Stdout), errTerminal: isTerminal(os.Stderr),
		size:   func() (int, int) { return terminalSize(os.Stdout) },
		getenv: os.Getenv, home: home, by: currentUser(), zone: time.Local,
		ignoreBrokenPipe: proc.IgnoreBrokenPipe, runProgram: bundle.RunProgram,
	}
}

// currentUser returns user@host. Under sudo it names the invoking user, not root.
func currentUser() string {
	name := os.Getenv("SUDO_USER")
	if name == "" {
		if u, err := user.Current(); err == nil {
			name = filepath.Base(u.Username)
		}
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}
