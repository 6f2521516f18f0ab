package convert

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// maxEpochHosts limits the hosts of a reported epoch file. A restored pair may have up to three times the usual
// number of replicas (rule R25).
const maxEpochHosts = 2 + 3*pair.MaximumReplicas

// optionalDuration omits a zero duration.
func optionalDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// FromHostIDs converts a list of hosts.
func FromHostIDs(hosts []pair.HostID) (names []string) {
	for _, h := range hosts {
		names = append(names, string(h))
	}
	return names
}

func fromReplica(c pair.Replica) *witnessv1.Replica {
	return &witnessv1.Replica{Member: fromMember(c.Member), Spare: c.Spare, Delay: optionalDuration(c.Delay)}
}

// ToReplicaSpec converts a replica without the details that only its own agent may announce.
func ToReplicaSpec(m *witnessv1.Replica) pair.Replica {
	return pair.Replica{Member: ToMemberSpec(m.GetMember()), Spare: m.GetSpare(), Delay: m.GetDelay().AsDuration()}
}

// checkEpochHosts refuses an oversized list instead of truncating it: an omitted host could be the latest primary.
func checkEpochHosts(hosts []*witnessv1.Replica) *pair.Refusal {
	if len(hosts) > maxEpochHosts {
		return apierr.BadRequest("", "an epoch file lists %d hosts; the limit is %d", len(hosts), maxEpochHosts)
	}
	for _, h := range hosts {
		if bad := cmp.Or(limits.CheckLength("epoch's host", h.GetMember().GetHost(), limits.IDBytes),
			limits.CheckLength("epoch's instance", h.GetMember().GetInstance(), limits.IDBytes)); bad != nil {
			return bad
		}
	}
	return nil
}

// fromAllHosts lists the hosts of a pair that has replicas. The members count as spares, which they become when they
// are replaced.
func fromAllHosts(r *pair.Record) (hosts []*witnessv1.Replica) {
	if r.Replicas == nil {
		return nil
	}
	for _, m := range r.Members {
		hosts = append(hosts, fromReplica(pair.Replica{Member: m, Spare: true}))
	}
	for _, c := range r.Replicas.All() {
		hosts = append(hosts, fromReplica(c))
	}
	return hosts
}

// addReplicaState completes a recorded replica with what the leader knows of it.
func addReplicaState(m *witnessv1.ReplicaState, l leader.PairSnapshot) {
	host := pair.HostID(m.GetReplica().GetMember().GetHost())
	m.Host = fromSeen(l, host, l.ReplicaAgents[host])
	if l.Record.Stage != pair.StageReady {
		return
	}
	m.Usable = pair.ReplicaUsable(l.Record, l.Watch, host, l.Now)
	if !m.GetUsable() {
		m.Blocked = firstBlocker(pair.ReplicaVerdict(l.Record, l.Watch, host, l.Now))
	}
	report, _, _ := l.Watch.SeenOf(l.Record, host, l.Now)
	if !m.GetHost().GetFresh() || report.Followed != l.Record.Epoch {
		return // positions from different epochs cannot be compared
	}
	m.Replicating, m.Lag = report.Engine.Following, optionalDuration(report.Lag.Replayed)
	replayed := m.GetHost().GetReport().GetEngine().GetReplayed()
	if report.HearsPartner && report.PrimaryPosition > 0 && replayed > 0 {
		m.Behind = new(max(report.PrimaryPosition, replayed) - replayed)
	}
}

// addProtection adds the state of a ready pair's strict commits, spares and site failover.
func addProtection(m *witnessv1.Pair, l leader.PairSnapshot) {
	r := l.Record
	w := l.Watch
	m.CommitsWait = r.Policy.Strict && w.Host(&r, r.Primary, l.Now).Current().CommitsWait // also beside a second writer
	m.NextSpare = string(pair.PredictSpare(r, w, l.Now, l.Nodes))
	if m.GetNextSpare() != "" {
		if w.IsSpareTimerRunning(&r, l.Now) {
			m.SpareIn = durationpb.New(max(0, w.SpareDue(r).Sub(l.Now)))
		}
	}
	if r.Policy.SiteLimit > 0 {
		m.SiteFailoverBlocked = firstBlocker(pair.SiteVerdict(r, w, l.Now).WithQuorum(r, w, l.Now, l.Nodes))
		m.SiteFailoverReady = m.GetSiteFailoverBlocked() == nil
	}
}

// firstBlocker returns the first failed precondition that the loss of the primary would not fulfill, or nil.
func firstBlocker(v pair.Verdict) *witnessv1.Precondition {
	for _, p := range v.Preconditions {
		if !p.OK && !p.PrimaryLoss {
			return fromPrecondition(p)
		}
	}
	return nil
}

// FromPromotion converts the plan for a forced promotion. blocked is nil if the promotion is allowed.
func FromPromotion(plan pair.ReplicaPromotion, blocked *pair.Refusal) *witnessv1.ExplainPromotionResponse {
	m := &witnessv1.ExplainPromotionResponse{
		Mirror: string(plan.Mirror), Further: string(plan.Further), Unreachable: FromHostIDs(plan.Unreachable),
		Loss: durationpb.New(plan.Impact.Loss), Log: plan.Impact.Log, LossLimit: optionalDuration(plan.LossLimit),
	}
	if blocked != nil {
		m.Blocked = &witnessv1.Precondition{
			Name: "replica can be promoted", Reason: string(blocked.Reason), Detail: blocked.Detail,
		}
	}
	return m
}
