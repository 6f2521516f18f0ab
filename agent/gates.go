package agent

import (
	"context"
	"fmt"
	"os"

	"github.com/witnessd/witnessd/agent/hold"
)

// partnerStatus is the part of the partner's latest message that affects client routing. The loop owns it.
type partnerStatus struct {
	engine   hold.Observation
	at       hold.Instant // when it was received; 0: never
	epoch    hold.Epoch
	gate     string       // address of the partner's gate
	serving  bool         // the partner accepts writes
	servedAt hold.Instant // when it last reported that; 0: never

	pausesPoolers bool // it may have paused PgBouncer
}

// acceptsClients reports whether new clients should be routed to the partner. file is nil without a pair. A primary
// keeps serving into the epoch that replaces its mirror, and this host may learn of that epoch first.
func (p *partnerStatus) acceptsClients(file *hold.File) bool {
	return file != nil && file.Primary == file.Peer.Host && p.serving &&
		(p.epoch == file.Epoch || p.epoch+1 == file.Epoch)
}

// recordPartnerStatus saves another host's message for the engine, gates and HTTP endpoints, and reports whether it
// came from the partner. It follows the step, which may make the sender the partner. No lease depends on it.
func (i *instance) recordPartnerStatus(from string, says hold.PartnerMessage, now hold.Instant) bool {
	if from != i.state.File.Peer.Host {
		if !says.Contested {
			i.topology.recordMessage(from, says)
		}
		return false
	}
	// A bare refusal, as to a mirror that was just replaced, does not mean that the primary has stopped serving.
	if !i.state.FromPartner(says, now) || says.Epoch == 0 && says.Refused != "" {
		return false
	}
	i.topology.recordMessage(from, says)
	p := &i.peer
	if says.Resuming && says.Epoch == p.epoch {
		return false // sessions and readers stay; the primary's own gate admits nothing until it serves
	}
	p.engine, p.at, p.epoch, p.gate, p.serving = says.Engine, now, says.Epoch, says.GateAddress, says.Serving
	p.pausesPoolers = says.PausesPoolers
	if says.Serving {
		p.servedAt = now
	}
	i.vip.HeldByPartner(says.Addresses)
	return true
}

// addRoutingInfo adds the fields that the partner's gate needs to an outgoing message.
func (i *instance) addRoutingInfo(says hold.PartnerMessage, now hold.Instant) hold.PartnerMessage {
	says.GateAddress, says.PausesPoolers = i.router.address, i.pausesPoolers
	says.EngineAge = max(1, now.Sub(says.Engine.Began))
	var failed []hold.Warning // the partner only needs to know whether a promotion would work
	for _, w := range says.Engine.Warnings {
		if w.NotReady {
			failed = append(failed, hold.Warning{Code: w.Code, Severity: w.Severity, NotReady: w.NotReady})
		}
	}
	says.Engine.Warnings = failed
	says.Serving, says.Addresses = i.acceptsClients(i.state.Status(now)), i.vip.Held()
	says.Resuming = !says.Serving && i.resume.isPending() && i.state.File.Primary == i.state.Self
	return says
}

// acceptsClients reports whether new clients should be routed to this host.
func (i *instance) acceptsClients(st hold.Status) bool {
	return i.managed && st.Serving && !i.hasReachedStage(st, stopping) && !i.closing.Load()
}

// routeClients points the gate at the host that accepts writes.
func (i *instance) routeClients(st hold.Status, now hold.Instant) {
	if i.resume.hasEnded() {
		i.router.formerHosts = nil
	}
	i.router.updateRoute(routeInput{
		local: i.acceptsClients(st), partner: i.peer.acceptsClients(i.pairFile()), servesFor: st.ServesFor,
		partnerLink: i.state.File.Peer.LinkAddress, partnerGate: i.peer.gate, others: i.topology.listGateSources(),
		unpaired: !i.managed,
	}, now)
}

// openGates starts the TCP proxies. Failing to listen is fatal, because clients could not connect.
func (a *Agent) openGates(ctx context.Context) error {
	for _, i := range a.instances {
		c := i.config.Gate
		if c.Listen == "" {
			continue
		}
		listener, err := a.sockets.Listen(c.Listen, a.opts.Listen)
		if err != nil {
			return fmt.Errorf("listen for clients of instance %s on %s (gate.listen): %w", i.name, c.Listen, err)
		}
		if a.sockets.CheckStore() == nil {
			i.router.keepSessions = func(file *os.File) error { return a.sockets.KeepSessions(c.Listen, file) }
		}
		proxy := i.router.openGate(i.config, a.clock, i.log, a.reg)
		a.inheritSessions(ctx, i)
		i.routeClients(hold.Status{}, a.clock()) // the partner's gate must be recognized in the listener's queue
		a.background.Go(func() { a.exitOnError(ctx, "gate of "+i.name, proxy.Serve(ctx, listener)) })
	}
	return nil
}
