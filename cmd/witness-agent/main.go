// Command witness-agent runs on every database host. It renews the write lease, and promotes or fences the database.
// Its subcommands are in package agentcmd.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	code := agentcmd.Run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}
