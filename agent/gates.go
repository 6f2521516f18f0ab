package agent

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/hold"
)

// partnerStatus is the part of the partner's latest message that affects client routing. The loop owns it.
type partnerStatus struct {
	engine  hold.Observation
	at      hold.Instant // when it was received; 0: never
	epoch   hold.Epoch
	gate    string // address of the partner's gate
	serving bool   // the partner accepts writes
}

// acceptsClients reports whether new clients should be routed to the partner. file is nil without a pair.
func (p *partnerStatus) acceptsClients(file *hold.File) bool {
	return file != nil && file.Primary == file.Peer.Host && p.serving && p.epoch == file.Epoch
}

// recordPartnerStatus saves the partner's message for gates and HTTP endpoints. No lease depends on it.
func (i *instance) recordPartnerStatus(from string, says hold.PartnerMessage, now hold.Instant) {
	if from == i.state.File.Peer.Host && i.state.FromPartner(says, now) {
		i.peer = partnerStatus{
			engine: says.Engine, at: now, epoch: says.Epoch, gate: says.GateAddress, serving: says.Serving,
		}
		i.vip.HeldByPartner(says.Addresses)
	}
}

// addRoutingInfo adds the fields that the partner's gate needs to an outgoing message.
func (i *instance) addRoutingInfo(says hold.PartnerMessage, now hold.Instant) hold.PartnerMessage {
	says.GateAddress = i.router.address
	says.Engine.Warnings = nil // the partner has no use for them
	says.Serving, says.Addresses = i.acceptsClients(i.state.Status(now)), i.vip.Held()
	return says
}

// acceptsClients reports whether new clients should be routed to this host.
func (i *instance) acceptsClients(st hold.Status) bool {
	return i.managed && st.Serving && !i.hasReachedStage(st, stopping) && !i.closing.Load()
}

// openGates starts the TCP proxies. Failing to listen is fatal, because clients could not connect.
func (a *Agent) openGates(ctx context.Context) error {
	for _, i := range a.instances {
		c := i.config.Gate
		if c.Listen == "" {
			continue
		}
		listener, err := a.opts.Listen(c.Listen)
		if err != nil {
			return fmt.Errorf("listen for clients of instance %s on %s (gate.listen): %w", i.name, c.Listen, err)
		}
		proxy := i.router.openGate(i.config, a.clock, i.log, a.reg)
		a.background.Go(func() { a.exitOnError(ctx, "gate of "+i.name, proxy.Serve(ctx, listener)) })
	}
	return nil
}
