// Witnessctl is the command-line client of the witness. It shows the state of pairs, explains whether they would
// fail over, and requests changes. It uses only the public API. The commands are in package cli.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/cmd/witnessctl/playground"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if code, ok := playground.RunChild(ctx, os.Args); ok {
		os.Exit(code)
	}
	// The first interrupt cancels the command, which reports what keeps running. The second kills the process.
	context.AfterFunc(ctx, stop)
	ctx = cli.WithPlayground(ctx, playground.Run)
	os.Exit(cli.Run(proc.CancelOnHangup(ctx), os.Args[1:]))
}
