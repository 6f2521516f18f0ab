package routing

import (
	"context"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/gate"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// routeClients points the gate at the host that accepts writes.
func (r *Router) routeClients(s *lease.State, st lease.Status, now lease.Instant) {
	if r.resume.hasEnded() {
		r.gate.formerHosts = nil
	}
	r.gate.updateRoute(routeInput{
		local: r.acceptsClients(st), partner: r.peer.acceptsClients(pairFile(s)), servesFor: st.ServesFor,
		partnerLink: s.File.Peer.LinkAddress, partnerGate: r.peer.gate, others: r.topology.listGateSources(),
		unpaired: pairFile(s) == nil,
	}, now)
}

// OpenGate creates the instance's gate, with the sessions that the previous agent process has left in sockets. The
// caller runs its Serve method.
func (r *Router) OpenGate(
	ctx context.Context, s *lease.State, sockets *systemd.Sockets, reg prometheus.Registerer,
) *gate.Gate {
	listen := r.o.Config.Gate.Listen
	if sockets.CheckStore() == nil {
		r.gate.keepSessions = func(file *os.File) error { return sockets.KeepSessions(listen, file) }
	}
	r.gate.database, _ = r.o.Engine.(engine.OpenLoginLister)
	r.gate.checkedPath = r.o.GateCheckedPath
	proxy := r.gate.openGate(r.o.Config, r.o.Clock, r.o.Log, reg)
	r.inheritSessions(ctx, sockets.InheritedSessions(listen))
	r.routeClients(s, lease.Status{}, r.o.Clock()) // the partner's gate must be recognized in the listener's queue
	return proxy
}

// WatchGateLogins must run beside the gate's Serve method, on a goroutine of its own. It polls the database's logins
// that need no password, until ctx ends.
func (r *Router) WatchGateLogins(ctx context.Context) {
	if r.gate.logins != nil {
		r.gate.logins.watchLogins(ctx)
	}
}

// ClearGate cuts the gate's clients. It is safe for concurrent use.
func (r *Router) ClearGate() { r.gate.clearRoute() }

// SetGateSessions passes a decision of rule R30 about single sessions to the gate, if there is one.
func (r *Router) SetGateSessions(d lease.SessionDecision) {
	if r.gate.proxy != nil {
		r.gate.proxy.SetSessions(d)
	}
}

// SetGateAnswers passes a decision of rule R30 to the gate, if there is one.
func (r *Router) SetGateAnswers(answers lease.Answers) {
	if r.gate.proxy != nil {
		r.gate.proxy.SetAnswers(answers)
	}
}
