package routing

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// partnerStatus is the part of the partner's latest message that affects client routing. The loop owns it.
type partnerStatus struct {
	engine   lease.Observation
	at       lease.Instant // when it was received; 0: never
	epoch    protocol.Epoch
	gate     string        // address of the partner's gate
	serving  bool          // the partner accepts writes
	servedAt lease.Instant // when it last reported that; 0: never

	pausesPoolers bool // it may have paused PgBouncer
}

// acceptsClients reports whether new clients should be routed to the partner. file is nil without a pair. A primary
// keeps serving into the epoch that replaces its mirror, and this host may learn of that epoch first.
func (p *partnerStatus) acceptsClients(file *lease.File) bool {
	return file != nil && file.Primary == file.Peer.Host && p.serving &&
		(p.epoch == file.Epoch || p.epoch+1 == file.Epoch)
}

// RecordMessage saves another host's message for the engine, gates and HTTP endpoints, and reports whether it
// came from the partner. It follows the step, which may make the sender the partner. No lease depends on it.
func (r *Router) RecordMessage(s *lease.State, from string, says lease.PartnerMessage, now lease.Instant) bool {
	if from != s.File.Peer.Host {
		if !says.Contested {
			r.topology.recordMessage(from, says)
		}
		return false
	}
	// A bare refusal, as to a mirror that was just replaced, does not mean that the primary has stopped serving.
	if !s.FromPartner(says, now) || (says.Epoch == 0 && says.Refused != "") {
		return false
	}
	r.topology.recordMessage(from, says)
	p := &r.peer
	if says.Resuming && says.Epoch == p.epoch {
		return false // sessions and readers stay; the primary's own gate admits nothing until it serves
	}
	p.engine = says.Engine
	p.at = now
	p.epoch = says.Epoch
	p.gate = says.GateAddress
	p.serving = says.Serving
	p.pausesPoolers = says.PausesPoolers
	if says.Serving {
		p.servedAt = now
	}
	r.vip.recordPartnerAddresses(s.File.Pair, says.Addresses)
	return true
}

// AddToMessage adds the fields that the partner's gate needs to an outgoing message.
func (r *Router) AddToMessage(s *lease.State, says lease.PartnerMessage, now lease.Instant) lease.PartnerMessage {
	says.GateAddress = r.gate.address
	says.PausesPoolers = r.pausesPoolers
	says.EngineAge = max(1, now.Sub(says.Engine.Began))
	var failed []lease.Warning // the partner only needs to know whether a promotion would work
	for _, w := range says.Engine.Warnings {
		if w.NotReady {
			failed = append(failed, lease.Warning{Code: w.Code, Severity: w.Severity, NotReady: w.NotReady})
		}
	}
	says.Engine.Warnings = failed
	says.Serving, says.Addresses = r.acceptsClients(s.Status(now)), r.vip.Held()
	says.Resuming = !says.Serving && r.resume.isPending() && s.File.Primary == s.Self
	return says
}

// ForgetPartner must be called when another host becomes the partner.
func (r *Router) ForgetPartner() { r.peer = partnerStatus{} }

// PartnerAcceptsClients reports whether new clients are routed to the partner.
func (r *Router) PartnerAcceptsClients(s *lease.State) bool {
	return r.peer.acceptsClients(pairFile(s))
}

// Partner is what the partner has last reported. Instants are 0 if it never has.
type Partner struct {
	Engine   lease.Observation
	Serving  bool
	At       lease.Instant
	ServedAt lease.Instant // when it last accepted writes
}

// Partner returns the partner's last report.
func (r *Router) Partner() Partner {
	return Partner{Engine: r.peer.engine, Serving: r.peer.serving, At: r.peer.at, ServedAt: r.peer.servedAt}
}
