package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	browser "github.com/witnessd/witnessd/internal/console"
	"github.com/witnessd/witnessd/proto/identity"
)

// consoleOpenTimeout limits the wait for a node to accept a stream. The console then shows that none responds.
const consoleOpenTimeout = 3 * time.Second

func (r *run) console() *cobra.Command {
	var port uint16
	cmd := &cobra.Command{
		Use: "console", Short: "show the witness in a browser on this machine",
		Long: `Show the witness in a browser on this machine: what is down, which pairs would not survive the next fault and
why, each pair with its hosts and its history, and an account of each failover. It changes by itself as things
happen.

Open the address that is printed; it has a key in it, so keep it to yourself. The console asks the witness with
your certificate and can do no more than you: an operator can switch over, pause, resume and drill pairs there, drain
and undrain hosts, and stop campaigns, each after the witness has said what would happen. It ends with this command.`,
		Example: `  witnessctl console`,
		Args:    names(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.does(func(ctx context.Context, _ []string) error {
		who, err := r.prove(r.settings)
		if err != nil {
			return err
		}
		conn, err := client.New(client.Config{
			Endpoints: r.settings.Endpoints, Dial: r.dial, Credentials: who, UserAgent: program,
			Timeout: consoleOpenTimeout,
		})
		if err != nil {
			return usagef("%v", err)
		}
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
		if err != nil {
			return &usageError{text: fmt.Sprintf("listen for a browser: %v", err), do: "choose another --port, or none"}
		}
		options := browser.Options{Witness: conn, Key: rand.Text(), Zone: r.zone}
		if r.who.Role == "" || r.who.Role.Includes(identity.Operator) {
			options.By = r.globals.by
		}
		if r.globals.insecure {
			options.Warning = warnInsecure
		}
		if err := r.tell("http://%s/enter?key=%s\n", listener.Addr(), options.Key); err != nil {
			return errors.Join(err, listener.Close())
		}
		return errors.Join(serveConsole(ctx, browser.New(options), listener), conn.Close())
	})
	cmd.Flags().Uint16Var(&port, "port", 0, "listen on this `port` of 127.0.0.1 (default: a free one)")
	return cmd
}

// serveConsole serves browsers until ctx ends.
func serveConsole(ctx context.Context, c *browser.Console, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	c.Look() // so that the first page need not wait
	following.Go(func() { c.Run(ctx) })
	server := &http.Server{Handler: c, ReadHeaderTimeout: 5 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the console: %w", err)
	}
	return nil
}
