package lease

// A mirror is optional while its host is drained or shutting down. The primary then exposes and releases commits while
// the mirror still replicates, in the order of rule R8, so that no commit waits when the mirror goes.

// peerPlans is what the partner last reported about planned work.
type peerPlans struct {
	shuttingDown   bool
	mirrorOptional bool // see PartnerMessage.MirrorOptional
	alone          bool // its database is a primary that acknowledges commits alone
	replicasWait   bool // see Observation.ReplicasWait
}

func plansOf(msg PartnerMessage) peerPlans {
	return peerPlans{
		shuttingDown: msg.ShuttingDown, mirrorOptional: msg.MirrorOptional, replicasWait: msg.Engine.ReplicasWait,
		alone: msg.Engine.Role == RolePrimary && msg.Engine.Commits == CommitsAlone,
	}
}

// partnerShuttingDown expires with the partner's last message: a host that comes back with its agent's link cut must
// not leave the pair exposed forever.
func (s *State) partnerShuttingDown(now Instant) bool {
	return s.peer.plans.shuttingDown && s.partnerReachable(now)
}

// mirrorLeaves returns why commits should not wait for the mirror, as the words that follow its host's name, or "" if
// they should. If both hosts shut down, an armed pair stays armed, so that whichever host comes back can serve.
func (s *State) mirrorLeaves(now Instant) string {
	switch {
	case s.shutdown.begun && !s.trustedSole():
		return ""
	case s.epoch.order == OrderExpose:
		return " is being replaced"
	case s.epoch.task.order.KeepsExposed():
		return " is under maintenance"
	case s.strict:
		return ""
	case s.partnerShuttingDown(now):
		return " is shutting down"
	case s.epoch.mirrorDrained:
		return " is drained"
	}
	return ""
}

// mirrorOptional reports whether commits are released because the mirror leaves, and stay so.
func (s *State) mirrorOptional(now Instant) bool {
	e := &s.engine
	released := e.Commits == CommitsAlone || (e.Refused != "" && s.asyncRun == e.Run)
	staysReleased := s.mirrorLeaves(now) != "" && s.trustedSole() && s.op == OpNone
	return released && staysReleased && s.isServing(now)
}
