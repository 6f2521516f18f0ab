package pair

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Limits on replicas.
const (
	MaximumReplicas = 8
	MaximumDelay    = 7 * 24 * time.Hour
)

// Replica is an asynchronous copy without a vote (rule R19).
type Replica struct {
	Member
	Spare bool          // the witness may make it the mirror (rule R20) or the site standby (rule R23)
	Delay time.Duration // how long it waits before it applies a commit; a delayed replica is never promoted
}

// Replicas lists a pair's replicas in the order in which spares are chosen. It is never changed in place. A pointer to
// it keeps the record comparable, and is nil instead of empty.
type Replicas []Replica

// NewReplicas returns the list in the record's form.
func NewReplicas(list []Replica) *Replicas {
	if len(list) == 0 {
		return nil
	}
	return new(Replicas(list))
}

// All returns the replicas. The list may be nil.
func (l *Replicas) All() []Replica {
	if l == nil {
		return nil
	}
	return *l
}

// Find returns the replica on a host.
func (l *Replicas) Find(h HostID) (Replica, bool) {
	if i := l.indexOf(h); i >= 0 {
		return (*l)[i], true
	}
	return Replica{}, false
}

func (l *Replicas) indexOf(h HostID) int {
	return slices.IndexFunc(l.All(), func(c Replica) bool { return c.Host == h })
}

func (l *Replicas) withReplica(c Replica) *Replicas {
	list := slices.Clone(l.All())
	if i := l.indexOf(c.Host); i >= 0 {
		list[i] = c
		return NewReplicas(list)
	}
	return NewReplicas(append(list, c))
}

func (l *Replicas) withoutHost(h HostID) *Replicas {
	return NewReplicas(slices.DeleteFunc(slices.Clone(l.All()), func(c Replica) bool { return c.Host == h }))
}

// Hosts returns the two members and then the replicas.
func (r *Record) Hosts() []Member {
	hosts := append(make([]Member, 0, 2+len(r.Replicas.All())), r.Members[:]...)
	for _, c := range r.Replicas.All() {
		hosts = append(hosts, c.Member)
	}
	return hosts
}

// Host returns a host of the pair in any role.
func (r *Record) Host(h HostID) (Member, bool) {
	if i := r.memberIndex(h); i >= 0 {
		return r.Members[i], true
	}
	c, ok := r.Replicas.Find(h)
	return c.Member, ok
}

func (r *Record) hasHost(h HostID) bool { return r.memberIndex(h) >= 0 || r.IsReplica(h) }

// IsReplica reports whether a host is one of the pair's replicas.
func (r *Record) IsReplica(h HostID) bool { return r.Replicas.indexOf(h) >= 0 }

// PeerOf is [Record.Partner] for a member, and the primary for a replica.
func (r *Record) PeerOf(h HostID) HostID {
	if r.IsReplica(h) {
		return r.Primary
	}
	return r.Partner(h)
}

// SiteOf returns a host's site label as KEY=VALUE, or "".
func (r *Record) SiteOf(h HostID) string {
	m, _ := r.Host(h)
	return m.Place.Site()
}

// assignRoles makes two of the pair's hosts its members. A member that makes way becomes the last spare.
func (r *Record) assignRoles(primary, mirror HostID) {
	for _, h := range [...]HostID{primary, mirror} {
		c, ok := r.Replicas.Find(h)
		if !ok {
			continue
		}
		i := slices.IndexFunc(r.Members[:], func(m Member) bool { return m.Host != primary && m.Host != mirror })
		r.Replicas = r.Replicas.withoutHost(h).withReplica(Replica{Member: r.Members[i], Spare: true})
		r.Members[i] = c.Member
	}
	r.Primary = primary
	r.Mirror = mirror
}

// applyReplicaBody is the part of applyBody for replicas and sites.
func (r *Record) applyReplicaBody(c Command) (Fact, *Refusal) {
	switch b := c.Body.(type) {
	case SetReplica:
		return r.setReplica(b)
	case RemoveReplica:
		return r.removeReplica(b)
	case ExchangeMirror:
		return r.exchangeMirror(b, c.At)
	case PromoteReplica:
		return r.promoteReplica(b, c.At)
	case ArmSite:
		return r.armSite(b)
	case DisarmSite:
		return r.disarmSite(b)
	default:
		panic(fmt.Sprintf("pair: command %T is not known to this version: upgrade this node", c.Body))
	}
}

func (r *Record) setReplica(b SetReplica) (Fact, *Refusal) {
	c := b.Replica
	known, exists := r.Replicas.Find(c.Host)
	limit := MaximumReplicas
	if r.Stage != StageReady {
		limit *= 3 // a restored pair also lists hosts that have left since the backup (rule R25)
	}
	switch {
	case r.procedureBlocks(c.Host):
		return Fact{}, r.refuseBusy()
	case !validName(string(c.Host)) || !validName(c.Instance):
		return Fact{}, refuse(ReasonBadSpec, "use the host and instance names from the agent's configuration",
			"host name %q and instance name %q are not both valid", c.Host, c.Instance)
	case r.memberIndex(c.Host) >= 0:
		return Fact{}, refuse(ReasonBadSpec, "name another host", "%s is the primary or the mirror of pair %s", c.Host,
			r.Name)
	case c.Delay < 0 || c.Delay > MaximumDelay:
		return Fact{}, refuse(ReasonBadSpec, "", "the delay (%v) must be between 0 and %v", c.Delay, MaximumDelay)
	case c.Delay > 0 && c.Spare:
		return Fact{}, refuse(ReasonBadSpec, "omit --spare or --delay", "a delayed replica cannot be a spare")
	case exists && known.Instance != c.Instance:
		return Fact{}, refuse(ReasonHostConflict, "remove that replica first",
			"instance %s of %s is already a replica of pair %s", known.Instance, c.Host, r.Name)
	case exists:
		c.Member = known.Member
	case len(r.Replicas.All()) >= limit:
		return Fact{}, refuse(ReasonBadSpec, "remove one first", "pair %s already has %d replicas", r.Name, limit)
	}
	r.Replicas = r.Replicas.withReplica(c)
	f := r.newFact(FactReplicaSet, c.Host, "%s is a replica", c.Host)
	if c.Spare {
		f.Cause += " and a spare"
	} else if c.Delay > 0 {
		f.Cause += " with a delay of " + c.Delay.String()
	}
	f.By = b.By
	return f, nil
}

func (r *Record) removeReplica(b RemoveReplica) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case r.procedureBlocks(b.Host):
		return Fact{}, r.refuseBusy()
	case !r.IsReplica(b.Host):
		return Fact{}, r.refuseNoReplica(b.Host)
	}
	r.Replicas = r.Replicas.withoutHost(b.Host)
	f := r.newFact(FactReplicaRemoved, b.Host, "replica %s removed", b.Host)
	f.By = b.By
	return f, nil
}

func (r *Record) refuseNoReplica(h HostID) *Refusal {
	return refuse(ReasonBadSpec, "see witnessctl pair show "+r.Name, "%s is not a replica of pair %s", h, r.Name)
}

// exchangeMirror is rule R20. Like replaceMirror it needs a sole right and starts a new epoch (rule R16).
func (r *Record) exchangeMirror(b ExchangeMirror, at int64) (Fact, *Refusal) {
	p := r.Procedure
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case p != nil && (p.Kind != KindExchange || p.Target != b.Host):
		return Fact{}, r.refuseBusy()
	case !r.IsReplica(b.Host):
		return Fact{}, r.refuseNoReplica(b.Host)
	case r.Right == RightLeased:
		return Fact{}, refuse(ReasonRightSole, "", "pair %s is armed", r.Name)
	}
	f := r.newFact(FactMirrorReplaced, b.Host, "mirror %s replaced by replica %s: %s", r.Mirror, b.Host, b.Cause)
	r.assignRoles(r.Primary, b.Host)
	r.Members[r.memberIndex(r.Primary)].LinkAddress = "" // see knowsMirror
	r.Epoch++
	if p != nil {
		r.Last = &Outcome{Procedure: *p, Done: true, Detail: f.Cause, Ended: at}
		r.Procedure = nil
	}
	return f, nil
}

// promoteReplica is rule R21. The right becomes sole, because the new mirror may lack commits.
func (r *Record) promoteReplica(b PromoteReplica, at int64) (Fact, *Refusal) {
	switch {
	case !r.promotesReplica() || (r.Procedure.Target != b.To && !r.mayReplaceSiteTarget(b.To)):
		return Fact{}, refuse(ReasonNoProcedure, "", "no promotion of %s is under way for pair %s", b.To, r.Name)
	case r.Procedure.Kind == KindSiteFailover && r.SiteStandby != r.Procedure.Target:
		return Fact{}, refuse(ReasonNotSiteArmed, "", "%s is not the site standby of pair %s", b.To, r.Name)
	case !r.IsReplica(b.To):
		return Fact{}, r.refuseNoReplica(b.To)
	case !r.hasHost(b.Mirror) || b.Mirror == b.To:
		return Fact{}, refuse(ReasonBadSpec, "", "%s cannot be the mirror of pair %s", b.Mirror, r.Name)
	}
	p := *r.Procedure
	p.Target = b.To
	p.Step = StepPromote
	p.Timeout = r.Policy.PromoteTimeout
	r.assignRoles(b.To, b.Mirror)
	r.Procedure, r.Right, r.Cost = &p, RightSole, b.Impact.startCost(p, at)
	r.Epoch++
	return r.newFact(FactPromoted, b.To, "replica %s promoted, with mirror %s: %s", b.To, b.Mirror, b.Cause), nil
}

// promotesReplica reports whether a procedure is about to end the current epoch by promoting a replica.
func (r *Record) promotesReplica() bool {
	p := r.Procedure
	return p != nil && p.Epoch == r.Epoch && (p.Kind == KindForcedReplica || p.Kind == KindSiteFailover)
}

// adoptRoles gives the hosts the roles of an adopted epoch.
func (r *Record) adoptRoles(b Adopt) {
	mirror := b.Mirror
	if !r.hasHost(mirror) || mirror == b.Primary {
		mirror = cmp.Or(r.Partner(b.Primary), r.Primary)
	}
	r.assignRoles(b.Primary, mirror)
	if b.Mirror == "" {
		return
	}
	var kept []Replica
	for _, c := range b.Replicas.All() {
		if known, ok := r.Replicas.Find(c.Host); ok {
			kept = append(kept, Replica{Member: known.Member, Spare: c.Spare, Delay: c.Delay})
		}
	}
	r.Replicas = NewReplicas(kept)
}
