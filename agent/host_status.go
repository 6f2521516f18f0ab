package agent

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/health"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/protocol"
)

// maxObservationAge is the age at which a health check no longer tells what clients experience.
const maxObservationAge = 5 * time.Second

// statusEvent carries a request of "witness-agent status" to the loop.
type statusEvent struct{ reply chan<- agentfile.StatusReport }

// reportHostStatus is called by the loop.
func (a *Agent) reportHostStatus() agentfile.StatusReport {
	r := agentfile.StatusReport{Host: a.config.Host, Problems: a.listProblems()}
	for _, i := range a.instances {
		r.Instances = append(r.Instances, a.reportInstanceStatus(i, a.clock()))
	}
	if node := a.cluster.Load(); node != nil {
		s := node.Status()
		r.Cluster = &agentfile.StatusCluster{
			WitnessReachable: s.WitnessAnswers, HasVote: s.CountsVote, Quorate: s.Report.GetQuorate(),
		}
	}
	return r
}

func (a *Agent) reportInstanceStatus(i *instance, now lease.Instant) agentfile.StatusInstance {
	published := a.buildStatus(i, now)
	st := published.Status
	e := published.Status.Engine
	// An instance in no pair has no lease, so an answer stays recent for as long as an observation does.
	longest := cmp.Or(i.state.File.Longest, maxObservationAge)
	isRecent := func(sent lease.Instant) bool {
		return sent != 0 && now.Sub(sent) <= longest+a.heartbeat.reportInterval
	}
	s := agentfile.StatusInstance{
		Name: i.name, Pair: st.Name, Running: e.Running, Watched: e.Watched, Progress: e.Step,
		Responsive: e.Began != 0 && now.Sub(e.Began) <= maxObservationAge, Error: cmp.Or(st.Complaint, e.Refused),
		WitnessReachable: isRecent(a.heartbeat.answered),
	}
	for _, w := range e.Warnings {
		if protocol.IsSavedDataWarning(w.Code) {
			continue // the host is healthy
		}
		if w.NotReady || (w.Severity == lease.SeverityCritical && !slices.Contains(i.health.Risks(), w)) {
			s.Blocker = cmp.Or(s.Blocker, w.Text)
		} else if w.BlocksRestart || (s.Warning == "" && w.Severity != lease.SeverityNotice) {
			s.Warning = w.Text
		}
	}
	if !st.Managed {
		return s
	}
	report := i.state.Report(now)
	s.Role = agentfile.StatusMirror
	s.Partner = report.EpochPrimary
	s.Replicating = st.Following && e.Running
	switch {
	case report.EpochPrimary == a.config.Host:
		s.Role = agentfile.StatusPrimary
		s.Partner = st.Peer.Host
		s.Replicating = e.MirrorAttached
	case st.Replica:
		s.Role = agentfile.StatusReplica
	case !report.Engine.Promotable:
		s.Blocker = "this copy cannot be promoted: " + report.Engine.NotPromotable
	}
	if s.WitnessReachable && !isRecent(i.answered) {
		s.Blocker = "there is no automatic failover: the witness responds, but does not confirm this pair, as after a restore"
	}
	s.PartnerReachable = report.HearsPartner
	s.Armed = st.Right == lease.RightLeased
	s.HandingOver = st.HandingOver
	s.MayWrite, s.Starting = st.ServesFor != 0, i.isStarting()
	s.CommitsWait = st.Serving && (st.CommitsWait || (e.Commits == lease.CommitsHeld && !e.MirrorAttached))
	s.Writable = published.IsServing(now) && report.Serving && !s.CommitsWait
	s.Responsive = s.Responsive && report.HungFor < health.CheckTimeout
	s.BreakGlassActive = (st.Primary && report.Override) || i.state.OverridePending()
	s.BreakGlassAllowed, s.HostsOff = i.state.OverrideRefusal(now) == "", i.state.OverrideHosts()
	return s
}
