package cli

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
	"github.com/witnessd/witnessd/internal/cmdline"
	browser "github.com/witnessd/witnessd/internal/console"
	"github.com/witnessd/witnessd/internal/identity"
)

// consoleOpenTimeout limits the wait for a node to accept a stream. The console then shows that none responds.
const consoleOpenTimeout = 3 * time.Second

func (r *runner) consoleCommand() *cobra.Command {
	var port uint16
	var address string
	cmd := &cobra.Command{
		Use: "console", Short: "serve the web console on this machine",
		Long: `Serve a web console on 127.0.0.1. It shows what is down, which pairs would not survive another failure
and why, each pair's hosts and history, and a report on each failover. Pages update automatically.

Open the URL that is printed. It contains an access key, so do not share it. The console uses your
certificate and has your privileges. An operator can switch over, pause, resume and drill pairs, drain and
undrain hosts, and stop campaigns, each after a dry run. An admin can also force a cluster's vote and change
its handover policy. The console stops when this command exits.`,
		Example: `  witnessctl console`,
		Args:    exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		who, err := r.loadCredentials(r.settings)
		if err != nil {
			return err
		}
		conn, err := client.New(client.Config{
			Endpoints: r.settings.Endpoints, Dial: r.dial, Credentials: who, UserAgent: program,
			Timeout: consoleOpenTimeout,
		})
		if err != nil {
			return cmdline.UsageErrorf("%v", err)
		}
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(port))))
		if err != nil {
			return &cmdline.UsageError{Text: fmt.Sprintf("listen for a browser: %v", err),
				Remedy: "choose another --port, or omit it"}
		}
		options := browser.Options{Witness: conn, Key: rand.Text(), Zone: r.zone, Name: r.who.Witness}
		if r.who.Role == "" || r.who.Role.Includes(identity.Operator) {
			options.By = r.globals.by
			options.Admin = r.who.Role != identity.Operator
		}
		if r.globals.insecure {
			options.Warning = warnInsecure
		}
		if err := r.printInfo("http://%s/enter?key=%s\n", toBrowserAddress(listener.Addr()), options.Key); err != nil {
			return errors.Join(err, listener.Close())
		}
		return errors.Join(serveConsole(ctx, browser.New(options), listener), conn.Close())
	})
	cmd.Flags().Uint16Var(&port, "port", 0, "listen on this `port` (default: a free one)")
	cmd.Flags().StringVar(&address, "address", "127.0.0.1", "listen on this `address`; for a container, 0.0.0.0. "+
		"The key is not encrypted")
	return cmd
}

// toBrowserAddress assumes that a container's port is published on 127.0.0.1.
func toBrowserAddress(listening net.Addr) string {
	if tcp, ok := listening.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", strconv.Itoa(tcp.Port))
	}
	return listening.String()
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
