// Command witnessd runs one Raft node of the witness, which decides which host of a database pair may accept writes.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/witnessd/witnessd/cmd/witnessd/nodecmd"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	code := nodecmd.Run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}
