package convert

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// maxClusterWarnings limits the warnings of a cluster report.
const maxClusterWarnings = 16

// toClusterReport converts and sanitizes a report. An invalid one is marked and not refused, because the end of the
// session would cost the host's pairs their leases.
func toClusterReport(m *witnessv1.ClusterReport) *leader.ClusterReport {
	m.ClusterName = limits.OneLine(m.GetClusterName())
	report, err := wire.DecodeVoteReport(m)
	if err != nil {
		return &leader.ClusterReport{Invalid: err.Error()}
	}
	if protocol.CheckPlace(m.GetPlace()) != nil {
		m.Place = nil // no vote depends on it
	}
	if len(m.GetJoinRequest()) > vote.MaxJoinRequestBytes {
		m.JoinRequest = ""
	}
	if list := m.GetWarnings(); len(list) > maxClusterWarnings {
		blocking := slices.IndexFunc(list, (*witnessv1.Warning).GetNotReady)
		m.Warnings = slices.Clone(list[:maxClusterWarnings])
		if blocking >= maxClusterWarnings { // the limit must not make a cluster ready
			m.Warnings[maxClusterWarnings-1] = list[blocking]
		}
	}
	for _, w := range m.GetWarnings() {
		displayTrimmer().Trim(w.ProtoReflect())
	}
	m.Timeout = durationpb.New(time.Duration(report.Timeout)) // JSON has no form for a denormalized duration
	return &leader.ClusterReport{
		Report: report, Place: ToPlace(m.GetPlace()), Shown: m, NotReady: explainNotReady(m), Unused: m.GetUnused(),
	}
}

func fromClusterAnswer(a *leader.ClusterAnswer) *witnessv1.ClusterAnswer {
	m := wire.EncodeVoteAnswer(a.Answer)
	m.Name = a.Name
	m.Reason = string(a.Reason)
	m.Partner = string(a.Partner)
	if report, ok := a.PartnerReport.(*witnessv1.ClusterReport); ok {
		m.PartnerReport = proto.CloneOf(report)
		m.PartnerReport.Warnings = nil
	}
	return m
}

// ToHandover converts a requested policy. Nil means no change.
func ToHandover(m witnessv1.Handover) (*cluster.Handover, *pair.Refusal) {
	switch m {
	case witnessv1.Handover_HANDOVER_UNSPECIFIED:
		return nil, nil
	case witnessv1.Handover_HANDOVER_MANUAL:
		return new(cluster.HandoverManual), nil
	case witnessv1.Handover_HANDOVER_AUTO:
		return new(cluster.HandoverAuto), nil
	}
	return nil, apierr.BadRequest("use manual or auto", "unknown handover policy %d", m)
}

// FromClusterRecord converts the replicated record of a cluster. Without reports its state is unknown.
func FromClusterRecord(r cluster.Record) *witnessv1.Cluster {
	m := &witnessv1.Cluster{
		Id: string(r.ID), Name: r.Name, Labels: r.Labels, Handover: witnessv1.Handover_HANDOVER_MANUAL,
		Revision: uint64(r.Revision), Epoch: uint64(r.Epoch), Since: Timestamp(r.Since), Holder: string(r.Holder),
		State: witnessv1.ClusterState_CLUSTER_STATE_UNKNOWN, Timeout: durationpb.New(time.Duration(r.Timeout)),
	}
	if r.Handover == cluster.HandoverAuto {
		m.Handover = witnessv1.Handover_HANDOVER_AUTO
	}
	for _, n := range r.Nodes {
		if n.Host != "" {
			m.Nodes = append(m.Nodes, &witnessv1.ClusterNode{Host: string(n.Host), NodeId: n.ID})
		}
	}
	return m
}

// FromCluster converts a cluster's record together with its nodes' latest reports and their agents' warnings. more
// holds the warnings that depend on something outside the cluster.
func FromCluster(c leader.ClusterSnapshot, more []cluster.Warning) *witnessv1.Cluster {
	m := FromClusterRecord(c.Record)
	status := c.Watch.Status(c.Record, c.Now)
	for _, n := range m.GetNodes() {
		i := c.Record.Index(pair.HostID(n.GetHost()))
		addNodeStatus(n, status.Nodes[i], c.Hosts[i])
		if n.GetReporting() {
			m.Warnings = append(m.Warnings, n.GetReport().GetWarnings()...)
		}
		if why := c.Hosts[i].Invalid; why != "" {
			m.Warnings = append(m.Warnings, fromClusterWarning(cluster.Warning{
				Code: "cluster_report_invalid", Host: pair.HostID(n.GetHost()), NotReady: true,
				Text:   fmt.Sprintf("the witness cannot use the last report of %s: %s", n.GetHost(), why),
				Remedy: "check corosync.conf there, and upgrade the witness if the agent is newer",
			}))
		}
	}
	for _, w := range slices.Concat(status.Warnings, more) {
		m.Warnings = append(m.Warnings, fromClusterWarning(w))
	}
	sortWarnings(m.GetWarnings())
	m.State = witnessv1.ClusterState(status.State)
	m.Ready = status.Ready && !slices.ContainsFunc(m.GetWarnings(), (*witnessv1.Warning).GetNotReady)
	return m
}

func addNodeStatus(m *witnessv1.ClusterNode, status cluster.NodeStatus, host leader.ClusterHost) {
	m.Reporting = status.Reporting
	if why := status.Why; why != nil {
		m.Reason = string(why.Reason)
		m.Detail = why.Detail
		m.Remedy = why.Do
	}
	if report, ok := host.Shown.(*witnessv1.ClusterReport); ok {
		// Other calls share the original.
		m.Report = proto.CloneOf(report)
		m.Age = durationpb.New(status.Age)
		normalizeWarningList(m.GetReport().GetWarnings(), m.GetHost())
	}
}

func fromClusterWarning(w cluster.Warning) *witnessv1.Warning {
	m := &witnessv1.Warning{
		Code: w.Code, Severity: witnessv1.Severity_SEVERITY_WARNING, Host: string(w.Host), Text: w.Text, Remedy: w.Remedy,
	}
	if w.NotReady {
		m.NotReady = true
		m.Severity = witnessv1.Severity_SEVERITY_CRITICAL
	}
	return m
}

// FromClusterPrediction converts the prediction for a cluster. If it rests on a node whose agent reports that it is not
// ready, it is shown as unknown, so that it agrees with Cluster.ready.
func FromClusterPrediction(c leader.ClusterSnapshot, p pair.Prediction) *witnessv1.Prediction {
	if why := c.ExplainNotReady(p.To); why != "" {
		p = pair.Prediction{Fate: pair.FateUnknown, Reason: pair.ReasonCheckFailed, Detail: string(p.To) + ": " + why}
	}
	return &witnessv1.Prediction{
		Pair: c.Record.Name, Fate: witnessv1.Fate(p.Fate), Reason: string(p.Reason), Detail: p.Detail, Host: string(p.To),
		Outage: optionalDuration(p.Outage),
	}
}

func explainNotReady(report *witnessv1.ClusterReport) string {
	for _, w := range report.GetWarnings() {
		if w.GetNotReady() {
			return cmp.Or(w.GetText(), w.GetCode(), "it is not ready")
		}
	}
	return ""
}

// HasCertWarning reports whether a cluster node's last report warns of its host's certificate.
func HasCertWarning(host leader.ClusterHost) bool {
	report, _ := host.Shown.(*witnessv1.ClusterReport)
	return slices.ContainsFunc(report.GetWarnings(), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "host_certificate"
	})
}
