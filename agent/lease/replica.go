package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Rule R19: a replica has no vote. It is a host that its epoch file names neither primary nor mirror, and its Peer is
// the primary. It acknowledges no commit and grants no partner lease, so most of the mirror's code serves it unchanged.

// Host is one host of a pair that has replicas.
type Host struct {
	Peer
	Spare bool          // it may become the mirror without an operator; set for the primary and the mirror too
	Delay time.Duration // how long it waits before it applies a commit
}

// Roster lists all hosts of a pair that has replicas, in any role, sorted by name. It is nil for other pairs, and is
// never changed in place.
type Roster []Host

// All returns the hosts. The roster may be nil.
func (r *Roster) All() []Host {
	if r == nil {
		return nil
	}
	return *r
}

// Find returns the host with that name.
func (r *Roster) Find(name string) (Host, bool) {
	for _, h := range r.All() {
		if h.Host == name {
			return h, true
		}
	}
	return Host{Peer: Peer{Host: name}}, false
}

// updated returns the roster with the witness's latest list, or r itself if nothing has changed. The witness clears
// the primary's link address during an exchange. Keeping the known one keeps the links up.
func (r *Roster) updated(latest *Roster) *Roster {
	if latest == nil {
		return nil
	}
	next := slices.Clone(*latest)
	for i, h := range next {
		known, _ := r.Find(h.Host)
		next[i].LinkAddress = cmp.Or(h.LinkAddress, known.LinkAddress)
	}
	slices.SortFunc(next, func(a, b Host) int { return cmp.Compare(a.Host, b.Host) })
	if slices.Equal(r.All(), next) {
		return r
	}
	return &next
}

func (f *File) delayOf(host string) time.Duration {
	h, _ := f.Hosts.Find(host)
	return h.Delay
}

// statedMirror returns the mirror for messages. With only two hosts it is implied.
func (f *File) statedMirror() string {
	if f.Hosts == nil {
		return ""
	}
	return f.Mirror
}

// IsReplica reports whether this host is neither the primary nor the mirror of its epoch.
func (s *State) IsReplica() bool {
	return s.File.Epoch > 0 && s.File.Primary != s.Self && s.File.Mirror != s.Self
}

// Callees returns the hosts that get this host's [State.PartnerMessage]: its Peer and, from a primary, all replicas.
// Calls must be accepted from every host in the roster, because any of them may be the primary of a later epoch.
func (s *State) Callees() []Peer {
	var list []Peer
	if s.File.Peer.Host != "" {
		list = append(list, s.File.Peer)
	}
	for _, h := range s.File.Hosts.All() {
		if s.File.Primary == s.Self && s.isThirdHost(h.Host) {
			list = append(list, h.Peer)
		}
	}
	return list
}

// isThirdHost reports whether a host belongs to the pair, but is neither this host nor its Peer.
func (s *State) isThirdHost(name string) bool {
	_, listed := s.File.Hosts.Find(name)
	return listed && name != s.Self && name != s.File.Peer.Host
}

// learnFromThirdHost takes a later epoch from a host that is not the partner. It may become the partner by that.
func (s *State) learnFromThirdHost(from string, msg PartnerMessage, now Instant, o *out) {
	if s.Known && !s.File.Duplicate && s.isThirdHost(from) && !msg.Contested {
		if h, _ := s.File.Hosts.Find(from); h.Spare {
			s.spareHost = from
			s.spareSeen = now
		}
		s.learnEpoch(from, msg, now, o)
		s.mergeMarks(msg.Marks, msg.Epoch, o)
	}
}

// assignRoles updates what depends on the roles, before the file takes those of a new epoch.
func (s *State) assignRoles(epoch protocol.Epoch, primary, mirror string, o *out) {
	f := &s.File
	if primary == s.Self || (primary == f.Primary && epoch == f.Epoch+1 && f.Followed == f.Epoch) {
		f.Followed = epoch // no other primary can have written in between
	}
	s.foreign = s.foreign && primary == f.Primary // another primary may have the same database
	if s.op == OpFollow && primary != f.Primary {
		s.cancelOp(o) // a clone from the former primary cannot finish
	}
	partner := primary
	if primary == s.Self {
		partner = mirror
	}
	if partner != f.Peer.Host || (s.IsReplica() && !s.witnessAnswered) {
		s.peer = peerState{} // a primary does not check its replicas' incarnations, so its answers proved nothing
	}
	h, _ := f.Hosts.Find(partner)
	f.Peer = h.Peer
}

// saveFollowed records that this copy is part of the current epoch's history. After the loss of a site, the witness
// ranks copies by that, because positions from different epochs cannot be compared.
func (s *State) saveFollowed(o *out) {
	f := &s.File
	if f.Hosts != nil && f.Followed != f.Epoch && (s.followedEpoch == f.Epoch || f.Primary == s.Self) {
		f.Followed = f.Epoch
		s.saveFile(o)
	}
}

// isFollowing reports whether the database replicates. A diverged PostgreSQL standby also streams for a moment, so a
// replica counts only once its WAL was compared with the primary's in this epoch. A new mirror counts only once it
// has reconnected as the mirror, or a handover would not find it.
func (s *State) isFollowing() bool {
	if s.File.Hosts != nil && s.engine.Async && !s.IsReplica() {
		return false
	}
	return s.engine.Following && (!s.IsReplica() || s.File.Followed == s.File.Epoch)
}

// primaryAdmitsReplica reports whether the primary's agent lists this replica and is ready for it.
func (s *State) primaryAdmitsReplica(now Instant) bool {
	return s.partnerRunsAsPrimary(now) && s.peer.epoch == s.File.Epoch && !s.peer.plans.replicasWait
}

// notePrimaryPosition keeps the primary's last known position. It outlives the primary, and a leader lost with it.
func (s *State) notePrimaryPosition(msg PartnerMessage) {
	if s.IsReplica() && msg.Epoch == s.File.Epoch && msg.Engine.Role == RolePrimary && msg.Engine.Position > 0 {
		s.epoch.primaryPosition = msg.Engine.Position
		s.data.noteCatchUpGoal(&msg.Engine)
	}
}

// WitnessAnswered reports whether the witness has answered since the host booted. The caller must keep this across a
// restart of the agent, but not across a reboot. The host's shutdown ends it, because the caller cannot tell a restart
// of all processes under the same kernel (systemctl soft-reboot) from its own.
func (s State) WitnessAnswered() bool { return s.witnessAnswered && !s.shutdown.stopped }

// Answered returns the initial state for an agent whose previous start in this boot was answered by the witness.
func (s State) Answered() State { s.witnessAnswered = true; return s }

// partnerMayOpen is rule R22. While both hosts were off, an operator may have promoted a replica, and neither knows.
// So after a boot only the witness opens a pair of which either host knows that it has replicas.
func (s *State) partnerMayOpen(msg PartnerMessage) bool {
	return s.witnessAnswered || (s.File.Hosts == nil && msg.Mirror == "")
}
