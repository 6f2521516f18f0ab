package metrics

import (
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// replicaMetrics have series only for pairs that use replicas or strict commits. Replicas are not in host_heard and
// host_warning_info, whose alerts are critical: no failover depends on a replica.
type replicaMetrics struct {
	reporting, replicating, lag, behind, delay *family // of a replica
	warning                                    *family // of each of its warnings
	spareReady, siteReady, commitsWait         *family // of a pair
}

func newReplicaMetrics(desc func(name, help string) *family) replicaMetrics {
	return replicaMetrics{
		reporting:   desc("replica_heard", "1 if the replica's agent is reporting, 0 if its report is overdue."),
		replicating: desc("replica_replicating", "1 if the replica is reporting and replicates from the current primary."),
		lag: desc("replica_lag_seconds", "Readers of the replica see every commit that is older than this; includes its "+
			"configured delay. Absent if unknown."),
		behind: desc("replica_lag_bytes", "Bytes of WAL (MariaDB: transactions) that the replica has yet to apply; "+
			"absent if unknown."),
		delay:   desc("replica_delay_seconds", "How long the replica is configured to wait before it applies a commit."),
		warning: desc("replica_warning_info", "1 for each code and severity of the warnings that a reporting replica has."),
		spareReady: desc("spare_ready", "1 if a spare could replace the mirror now. Absent if the pair is paused, has "+
			"spare-after off, or has no spare in the site of its primary or its mirror."),
		siteReady: desc("site_failover_ready", "1 if the site standby would take over if primary and mirror were lost "+
			"now; absent if site failover is off."),
		commitsWait: desc("commits_wait", "1 while the commits of a strict pair wait because it has no mirror. Absent for "+
			"other pairs, and while the primary is unreachable."),
	}
}

func (m *pairMetrics) addReplica(name *dto.LabelPair, c *witnessv1.ReplicaState) {
	h := c.GetHost()
	labels := []*dto.LabelPair{newLabel("host", h.GetHost()), name}
	m.addMachine(labels, h)
	if h.GetFresh() && h.GetReport().GetServing() { // a former primary that was wrongly confirmed to be off
		m.serving.add(1, labels)
	}
	if h.GetFresh() {
		m.replicas.warning.addWarnings(name, labels[0], h.GetReport().GetEngine().GetWarnings())
	}
	m.replicas.reporting.add(boolValue(h.GetFresh()), labels)
	m.replicas.replicating.add(boolValue(c.GetReplicating()), labels)
	m.replicas.delay.add(c.GetReplica().GetDelay().AsDuration().Seconds(), labels)
	if c.GetLag() != nil {
		m.replicas.lag.add(c.GetLag().AsDuration().Seconds(), labels)
	}
	if c.Behind != nil {
		m.replicas.behind.add(float64(c.GetBehind()), labels)
	}
}

func (m *pairMetrics) addProtection(name *dto.LabelPair, p *witnessv1.Pair) {
	gauge := func(f *family, v bool) { f.add(boolValue(v), []*dto.LabelPair{name}) }
	if expectsSpare(p) {
		gauge(m.replicas.spareReady, p.GetNextSpare() != "")
	}
	if p.GetPolicy().GetSiteFailover() != nil {
		gauge(m.replicas.siteReady, p.GetSiteFailoverReady())
	}
	isFreshPrimary := func(h *witnessv1.HostState) bool { return h.GetHost() == p.GetPrimary() && h.GetFresh() }
	if p.GetPolicy().GetStrict() && slices.ContainsFunc(p.GetHosts(), isFreshPrimary) {
		gauge(m.replicas.commitsWait, p.GetCommitsWait())
	}
}

// expectsSpare reports whether a pair is set up to replace a lost mirror. A spare in another site counts only while
// the witness names it (rule R20).
func expectsSpare(p *witnessv1.Pair) bool {
	if p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC || p.GetPolicy().GetSpareAfter().AsDuration() < 0 {
		return false
	}
	for _, c := range p.GetReplicas() {
		if c.GetReplica().GetSpare() && protocol.SharesSite(c.GetReplica().GetMember(), p.GetMembers()) {
			return true
		}
	}
	return p.GetNextSpare() != ""
}
