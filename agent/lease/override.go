package lease

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Rule R18, break glass: while the witness is unreachable, an operator's confirmation that the partner is off
// replaces the two missing votes. The host starts an epoch of its own, which the partner and the witness treat
// like any later epoch when they learn of it.

// overrideEpochs is how far an override raises the epoch. The result must exceed every epoch that the witness may
// have started without this host's knowledge, including one adopted after a restore. No constant can exceed an
// earlier break glass that this host has missed, so the operator is told to stop in that case.
const overrideEpochs = 1_000_000

// isOverridden reports whether this host serves under a break glass that the witness has not recorded yet.
func (s *State) isOverridden() bool { return s.File.Override && s.isPrimary() }

// OverrideRefusal returns why a break glass is not allowed on this host and what to do instead, or "" if it is
// allowed.
func (s *State) OverrideRefusal(now Instant) string {
	partner := s.File.Peer.Host
	switch {
	case !s.Known || s.File.Epoch == 0:
		return "the instance is not in a formed pair, so the agent does not block its writes"
	case s.isOverridden():
		return ""
	case s.File.Duplicate:
		return DuplicateMessage
	case s.IsReplica():
		return "this host is a replica, which only the witness can promote; see docs/on-call/lost-quorum.md"
	case s.witnessReachable(now) || now < s.claim.blocked:
		return "the witness answers; use witnessctl pair explain, and witnessctl pair failover if it is needed"
	case s.peer.met && now.Sub(s.peer.seen) <= s.File.Longest:
		return fmt.Sprintf("the agent of %s answers, so that host is not off; switch it off first", partner)
	case s.spareHost != "" && now.Sub(s.spareSeen) <= s.File.Longest:
		return fmt.Sprintf("the agent of spare %s answers, and the witness may promote it; switch that host off first",
			s.spareHost)
	case now.Sub(s.Started) <= s.File.Longest || !s.engineObserved:
		return "the agent has only just started and does not know yet which peers are reachable; retry in a few seconds"
	case s.File.Primary != s.Self && !s.engine.Promotable:
		return "this host's copy cannot be promoted: " + s.engine.NotPromotable
	}
	return ""
}

// OverrideHosts returns the hosts that the operator must confirm to be off: the partner and the spares. The witness
// may have promoted any of them while this host was cut off.
func (s *State) OverrideHosts() []string {
	hosts := []string{s.File.Peer.Host}
	for _, h := range s.File.Hosts.All() {
		if h.Spare && s.isThirdHost(h.Host) {
			hosts = append(hosts, h.Host)
		}
	}
	return hosts
}

// scheduleOverride accepts a break glass. The override starts only after the partner's last report has expired, so
// that a running witness no longer counts the partner as in use.
func (s *State) scheduleOverride(now Instant) {
	if !s.isOverridden() && s.overrideAt == 0 && s.OverrideRefusal(now) == "" {
		s.overrideAt = now.Add(s.File.Longest + s.File.Timing.Heartbeat)
	}
}

// OverridePending reports whether a break glass was accepted and has not started yet.
func (s *State) OverridePending() bool { return s.overrideAt != 0 }

// beginOverride starts the host's own epoch when it is due, unless the witness or the partner has answered meanwhile.
func (s *State) beginOverride(now Instant, o *out) {
	if s.overrideAt == 0 {
		return
	}
	if why := s.OverrideRefusal(now); why != "" {
		s.overrideAt = 0
		o.note(true, "break glass canceled: %s", why)
		return
	}
	if now < s.overrideAt {
		return
	}
	s.overrideAt = 0
	step := protocol.Epoch(overrideEpochs)
	for _, host := range s.OverrideHosts() {
		if s.Self > host {
			step += overrideEpochs // if two hosts were overridden, their epochs must differ, so that one gives way
		}
	}
	s.enterEpoch(s.File.Epoch+step, s.Self, s.File.Peer.Host, true, now, o)
	if s.data.marks.Since > 0 { // the operator accepts this host's data
		s.mergeMarks(lineage.Marks{Since: uint64(s.File.Epoch)}, s.File.Epoch, o)
	}
	s.stopped = false
	o.note(true, "break glass: serving alone because an operator confirmed that %s is off; keep it off until the "+
		"witness has recorded this", s.File.Peer.Host)
}

// waitsForWitness reports whether this host ignores the partner's later epoch until the witness confirms it.
func (s *State) waitsForWitness(msg PartnerMessage, now Instant) bool {
	if s.isOverridden() {
		// This epoch is the witness's adoption of the override. Relayed by the partner it carries no right, and
		// would fence the host.
		return msg.Primary == s.Self
	}
	if msg.Override && msg.Mirror != "" && s.witnessReachable(now) {
		return true // that host may have become a replica long ago
	}
	// This host serves with the witness's consent, so the partner's break glass was a mistake or is weeks old.
	// Stepping down would lose the newer data.
	return msg.Override && s.allowed && s.witnessReachable(now)
}
