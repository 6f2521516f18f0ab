//go:build !linux && !darwin

package playground

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
)

// Run fails, because the agent can manage neither of the playground's databases on this system.
func Run(context.Context, cli.DemoOptions) error {
	return errors.New("the playground needs Linux or macOS; on Windows, run the Linux binary in WSL")
}

// RunChild reports that this process is not part of a playground.
func RunChild(context.Context, []string) (code int, ok bool) { return 0, false }
