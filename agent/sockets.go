package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// openSockets takes over the sockets on which the previous agent process served clients and load balancers.
func (a *Agent) openSockets(store *systemd.Store) {
	addresses := []string{a.config.HTTP.Listen}
	for _, c := range a.config.Instances {
		if c.Gate.Listen != "" {
			addresses = append(addresses, c.Gate.Listen)
		}
	}
	a.sockets = systemd.OpenSockets(store, addresses...)
}

func (a *Agent) keepListeners(ctx context.Context) {
	if err := a.sockets.KeepListeners(); err != nil && !errors.Is(err, systemd.ErrNoStore) {
		a.log.WarnContext(ctx, "connections will be refused while the agent restarts", "error", err)
	}
}

// CloseInheritedSockets closes the sockets that systemd has kept for this process, unless Run has taken them over.
// Without it, clients would wait for as long as the agent fails to start.
func CloseInheritedSockets() { systemd.OpenSockets(systemd.OpenStore()) }

// openGates starts the TCP proxies. Failing to listen is fatal, because clients could not connect.
func (a *Agent) openGates(ctx context.Context) error {
	for _, i := range a.instances {
		address := i.config.Gate.Listen
		if address == "" {
			continue
		}
		listener, err := a.sockets.Listen(address, a.opts.Listen)
		if err != nil {
			return fmt.Errorf("listen for clients of instance %s on %s (gate.listen): %w", i.name, address, err)
		}
		proxy := i.routes.OpenGate(ctx, &i.state, a.sockets, a.reg)
		a.background.Go(func() { i.routes.WatchGateLogins(ctx) })
		a.background.Go(func() { a.exitOnError(ctx, "gate of "+i.name, proxy.Serve(ctx, listener)) })
	}
	return nil
}
