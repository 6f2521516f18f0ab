package pair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// Rule R19: a replica has no vote. Its reports are kept apart from Watch.Seen, so no decision about the primary and
// the mirror can depend on them.

// replicaWatch is the leader's volatile state for one replica. Its fields are as in Watch.
type replicaWatch struct {
	host      HostID
	seen      LastReport
	duplicate Duplicate
	challenge challenge
	refusedAt Instant
	waived    bool
	arrival   arrival
}

// hostWatch points to the state of one host in a Watch, whatever its role.
type hostWatch struct {
	seen      *LastReport
	duplicate *Duplicate
	challenge *challenge
	refusedAt *Instant
	waived    *bool
	arrival   *arrival
}

func (c *replicaWatch) toPointers() hostWatch {
	return hostWatch{&c.seen, &c.duplicate, &c.challenge, &c.refusedAt, &c.waived, &c.arrival}
}

func (h hostWatch) copyFrom(from hostWatch) {
	*h.seen, *h.duplicate, *h.challenge = *from.seen, *from.duplicate, *from.challenge
	*h.refusedAt, *h.waived, *h.arrival = *from.refusedAt, *from.waived, *from.arrival
}

// hostState returns a host's state, which is empty if the pair has no such host. That case allocates, so code that
// runs in every step must not look up "".
func (w *Watch) hostState(r *Record, h HostID) hostWatch {
	if i := r.memberIndex(h); i >= 0 {
		return hostWatch{&w.Seen[i], &w.duplicates[i], &w.challenges[i], &w.refusedAt[i], &w.waived[i], &w.arrivals[i]}
	}
	for i := range w.replicas {
		if w.replicas[i].host == h {
			return w.replicas[i].toPointers()
		}
	}
	return new(replicaWatch).toPointers()
}

func newReplicaWatches(r *Record) (list []replicaWatch) {
	for _, c := range r.Replicas.All() {
		list = append(list, replicaWatch{host: c.Host})
	}
	return list
}

// followRoles moves each host's state to its place in the new record, and drops that of hosts that have left.
func followRoles(before, r *Record, w Watch) Watch {
	next := w
	next.replicas = newReplicaWatches(r)
	for _, m := range r.Hosts() {
		next.hostState(r, m.Host).copyFrom(w.hostState(before, m.Host))
	}
	return next
}

// hostCount returns the number of hosts in any role.
func (w *Watch) hostCount() int { return len(w.Seen) + len(w.replicas) }

// reportAt returns the last report of the host with that index, members first. An iterator would move the Watch to the
// heap several times in each step.
func (w *Watch) reportAt(i int) *LastReport {
	if i < len(w.Seen) {
		return &w.Seen[i]
	}
	return &w.replicas[i-len(w.Seen)].seen
}

// announceReplica records a replica's addresses while the pair has nothing else to record, because each revision
// makes the primary repeat its requests. The first announcement also proves that the primary has learned of the
// replica, and so keeps rule R22.
func announceReplica(r Record, w Watch, rep *Report) (Watch, []Action) {
	known, _ := r.Host(rep.Host)
	p := &w.lastKnown(r, r.Primary).Report
	m, changed := changedMember(r, *rep)
	busy := r.Procedure != nil && !r.InMaintenance() // an upgrade learns from this that the replica was cloned
	mustYield := w.Pending.Active || busy || p.Request == protocol.RequestExpose
	awaitsPrimary := known.ServiceAddress == "" && r.Stage == StageReady && p.Revision != r.Revision
	if !changed || mustYield || awaitsPrimary || agentAhead(r, w) != "" {
		return w, nil
	}
	return propose(r, w, Announce{Member: m}, 0, nil)
}

func (req AddReplicaRequest) claim(r *Record) claim {
	c := CommandRequest{Body: SetReplica{Replica: req.Replica}}.claim(r)
	c.ignoresReports = false
	return c
}

// plan adds a replica, or changes the options of an existing one.
func (req AddReplicaRequest) plan(r Record, w Watch, _ Instant) (Body, *Refusal) {
	c := req.Replica
	b := SetReplica{Replica: Replica{Member: Member{Host: c.Host, Instance: c.Instance}, Spare: c.Spare, Delay: c.Delay},
		By: req.By}
	missed := awaitsAdoption(r, w) && req.joinedAfterBackup(&r, &w)
	if r.Stage != StageReady && !missed {
		return nil, refuseEarlyReplica(&r, &w, c)
	}
	next := r
	if _, bad := next.setReplica(b); bad != nil || r.IsReplica(c.Host) || missed {
		return b, bad
	}
	count := len(next.Replicas.All())
	if bad := checkMembersSupport(r, &w, count); bad != nil {
		return nil, bad
	}
	primary, _ := r.Member(r.Primary)
	switch rep := req.Report; {
	case rep == nil:
		return nil, refuse(ReasonHostSilent, "set the host up and start its agent first",
			"no agent on %s reports an instance named %s", c.Host, c.Instance)
	case rep.Member.Engine != primary.Engine:
		return nil, refuse(ReasonBadSpec, "name another host", "%s runs %s, but pair %s runs %s", c.Host,
			rep.Member.Engine, r.Name, primary.Engine)
	case rep.Engine.SystemID != "" && rep.Engine.SystemID != primary.SystemID:
		return nil, refuse(ReasonForeignData, "empty its data directory, or name another host",
			"%s holds another database (%s); nothing was touched", c.Host, rep.Engine.SystemID)
	}
	return b, nil
}

// refuseEarlyReplica explains why a pair that is not ready does not accept a host.
func refuseEarlyReplica(r *Record, w *Watch, c Replica) *Refusal {
	switch f := w.unlisted.find(c.Host); {
	case f.epoch > 0 && f.instance != c.Instance:
		return refuse(ReasonForming, fmt.Sprintf("use --host %s=%s", c.Host, f.instance),
			"%s reports pair %s on instance %s, not on %s", c.Host, r.Name, f.instance, c.Instance)
	case r.Stage == StageRestored && !r.hasHost(c.Host):
		return refuse(ReasonForming, "if it was the last primary, follow docs/guides/recovery.md, The last primary cannot "+
			"be added; otherwise wait until the pair is ready",
			"pair %s is restored, and no epoch file shows that %s has joined it", r.Name, c.Host)
	}
	return refuse(ReasonForming, "wait until it is ready", "pair %s is %v", r.Name, r.Stage)
}

// joinedAfterBackup reports whether an epoch file supports the operator's word that a host belongs to a restored pair:
// the newest file names the host, or the host reports the pair in a later epoch. The adoption then waits for
// that host like for any other, and gives it the role that the newest file names (rule R25).
func (req AddReplicaRequest) joinedAfterBackup(r *Record, w *Watch) bool {
	h := req.Replica.Host
	own := req.Report
	newest := newestFile(w)
	if f := w.unlisted.find(h); f.epoch > 0 {
		return f.instance == req.Replica.Instance
	}
	primary, _ := r.Member(r.Primary)
	namedByNewest := newest.Epoch > r.Epoch && (h == newest.primaryInFile() || h == newest.mirrorInFile())
	hasLaterCopy := own != nil && own.Epoch > r.Epoch && own.Engine.SystemID != "" &&
		own.Engine.SystemID == primary.SystemID
	return namedByNewest || hasLaterCopy
}

// checkMembersSupport requires that both members could feed that many replicas. A mirror that has not reported was
// checked when the pair got its first replica, or became strict.
func checkMembersSupport(r Record, w *Watch, replicas int) *Refusal {
	for _, h := range [...]HostID{r.Primary, r.Mirror} {
		switch s := w.lastKnown(r, h); {
		case !s.Heard && (h == r.Primary || (r.Replicas == nil && !r.Policy.Strict)):
			return refuse(ReasonHostSilent, "bring its agent back, or replace the mirror first",
				"%s has not reported how many replicas it can feed", h)
		case !s.Heard:
		case h == r.Mirror && s.Report.Engine.Run == "":
			// A stopped database cannot state its limits, and this is when a spare is needed most.
		case s.Report.Engine.MaxReplicas < replicas:
			return refuse(ReasonNoReplicaSupport, "", "%s: %s", h,
				cmp.Or(s.Report.Engine.ReplicaLimit, "its database has not reported how many replicas it can feed"))
		}
	}
	return nil
}

// keepsCommitsHeld reports whether the pair is strict and is not being removed (rule R26).
func (r *Record) keepsCommitsHeld() bool {
	return r.Policy.Strict && (r.Procedure == nil || r.Procedure.Kind != KindRemove)
}

// checkReplicaCommand makes the checks of an operator's command that concern replicas.
func checkReplicaCommand(r Record, w *Watch, body Body) *Refusal {
	switch b := body.(type) {
	case ReplaceMirror:
		if b.Member.Host != r.Mirror && (r.Replicas != nil || r.Policy.Strict) {
			return refuse(ReasonBadSpec,
				fmt.Sprintf("run witnessctl replica add %s --host %s, and repeat this when it has caught up",
					r.Name, b.Member.Host),
				"the mirror of pair %s can be replaced only by one of its replicas", r.Name)
		}
		_, bad := r.replaceMirror(b) // on a copy
		return bad
	case RemoveReplica:
		_, bad := r.removeReplica(b) // on a copy
		return bad
	case SetPolicy:
		if b.Policy.SiteLimit > 0 && r.Policy.SiteLimit == 0 && !slices.ContainsFunc(r.Replicas.All(), r.isRemoteSpare) {
			return refuse(ReasonBadSpec, "set place.site in each agent's configuration, and add a spare in a second site",
				"pair %s has no spare in another site than its primary and its mirror", r.Name)
		}
		if b.Policy.Strict && !r.Policy.Strict {
			return checkMembersSupport(r, w, 1)
		}
	}
	return nil
}

// ReplicaVerdict checks whether a replica could become the mirror now.
func ReplicaVerdict(r Record, w Watch, h HostID, now Instant) Verdict {
	q := newChecklist(QuestionExchange, fmt.Sprintf("could %s become the mirror now?", h))
	q.checkReplica(r, &w, h, now)
	return q.verdict
}

// ReplicaUsable is ReplicaVerdict without the text.
func ReplicaUsable(r Record, w Watch, h HostID, now Instant) bool {
	q := checklist{brief: true}
	q.checkReplica(r, &w, h, now)
	return !q.failed
}

func (q *checklist) checkReplica(r Record, w *Watch, h HostID, now Instant) {
	if !q.checkCurrentReplica(r, w, h, now) {
		return
	}
	rep := &w.lastKnown(r, h).Report
	q.require(!rep.Drained || w.repairsWith(&r, h, now), "replica is not drained", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s is %s", h, either(rep.Drained, "drained", "not drained"))
	})
}

// checkCurrentReplica requires that a replica keeps up with the primary, and returns whether its report is fresh.
func (q *checklist) checkCurrentReplica(r Record, w *Watch, h HostID, now Instant) bool {
	if !q.checkPromotableReplica(r, w, h, now) {
		return false
	}
	rep := &w.lastKnown(r, h).Report
	follows := rep.Engine.Following && rep.Followed == r.Epoch
	q.require(follows, "replica is replicating", ReasonNotFollowing, func() string {
		return fmt.Sprintf("%s %s from %s", h, either(follows, "is replicating", "is not replicating"), r.Primary)
	})
	known := rep.HearsPartner && rep.PrimaryPosition > 0
	near := timing.IsCaughtUp(rep.Engine.Position, rep.PrimaryPosition, rep.Lag.Replayed)
	q.require(known && near && rep.Lag.Replayed > 0, "replica has caught up", ReasonReplicaBehind, func() string {
		if !known {
			return fmt.Sprintf("the lag of %s is unknown, because it cannot reach the agent of %s", h, r.Primary)
		}
		if rep.Lag.Replayed == 0 {
			return fmt.Sprintf("the lag of %s is unknown, because it has not caught up since its agent started", h)
		}
		limit := timing.MaxSpareLag.String()
		if rep.Member.Engine == "postgres" {
			limit = fmt.Sprintf("%d MB or %s", timing.MaxSpareBehind>>20, limit)
		}
		return fmt.Sprintf("%s is %s %s behind", h, either(near, "not more than", "more than"), limit)
	})
	if r.worksOn(h) {
		q.require(false, "replica is free", ReasonProcedureUnderWay, func() string { return underWay(r, *w) })
	}
	return true
}

// checkPromotableReplica adds what every use of a replica requires, and returns whether its report is fresh.
func (q *checklist) checkPromotableReplica(r Record, w *Watch, h HostID, now Instant) bool {
	c, _ := r.Replicas.Find(h)
	q.checkVersion(&r, w, h)
	q.require(c.Delay == 0, "replica is not delayed", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s applies commits with a delay of %v", h, c.Delay)
	})
	if !q.requireFresh(r, *w, h, now) {
		return false
	}
	s := w.lastKnown(r, h)
	joined := c.ServiceAddress != "" && s.Report.Followed > 0
	q.require(joined, "replica has joined the pair", ReasonNotFollowing, func() string {
		return fmt.Sprintf("%s has %s from this pair", h, either(joined, "replicated", "never replicated"))
	})
	q.require(s.Report.Engine.Promotable, "replica can be promoted", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s %s", h, promotableText(*s))
	})
	return true
}

// knowsRecord reports whether a host's last report was made after it had received the current record from this leader.
func (w *Watch) knowsRecord(r Record, h HostID) bool {
	rep := &w.lastKnown(r, h).Report
	return rep.TermHeard == w.Term && rep.Epoch == r.Epoch && rep.Revision == r.Revision
}

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}
