package agent

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/witnessd/witnessd/agent/gate"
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
	if i.gate != nil {
		says.GateAddress = i.config.Gate.Reachable()
	}
	says.Engine.Warnings = nil // the partner has no use for them
	says.Serving, says.Addresses = i.acceptsClients(i.state.Status(now)), i.vip.Held()
	return says
}

// acceptsClients reports whether new clients should be routed to this host.
func (i *instance) acceptsClients(st hold.Status) bool {
	return i.managed && st.Serving && !i.hasReachedStage(st, stopping) && !i.closing.Load()
}

// partnerServes reports whether new clients should be routed to the partner.
func (i *instance) partnerServes() bool {
	file := i.state.File
	return i.managed && file.Primary == file.Peer.Host && i.peer.serving && i.peer.epoch == file.Epoch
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
		i.gate = gate.New(gate.Options{
			Instance: i.name, Allow: c.Networks(), MaxConnections: c.MaxConnections, Wait: c.Wait,
			ProxyProtocol: c.ProxyProtocol, Database: dialAddress(i.config.Listen()), Clock: a.clock,
			Logger: i.log, Registerer: a.reg,
		})
		a.background.Go(func() { a.exitOnError(ctx, "gate of "+i.name, i.gate.Serve(ctx, listener)) })
	}
	return nil
}

// dialAddress converts a listen address to an address to connect to.
func dialAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || host == "*" || err == nil && ip.IsUnspecified() && ip.Is4():
		return net.JoinHostPort("127.0.0.1", port)
	case err == nil && ip.IsUnspecified():
		return net.JoinHostPort("::1", port)
	}
	return listen
}

// updateRoute sets the gate's destination.
func (i *instance) updateRoute(dns *dnsCache, st hold.Status, now hold.Instant) {
	if i.gate == nil {
		return
	}
	r := gate.Route{}
	if i.acceptsClients(st) {
		r.Local, r.Endless, r.Until = true, st.ServesFor < 0, now.Add(st.ServesFor)
	}
	file := i.state.File
	link, _ := splitHostPort(file.Peer.LinkAddress)
	partnerGate, _ := splitHostPort(i.peer.gate)
	r.PartnerHosts = dns.cachedAddresses(link, partnerGate)
	if i.partnerServes() {
		r.Partner = i.peer.gate
	}
	i.gate.Route(r)
}
