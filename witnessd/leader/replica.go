package leader

import (
	"cmp"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// prepareReplica completes a request with the replica's instance and its agent's report, and reserves the instance.
func (t *Term) prepareReplica(ps *pairState, req pair.AddReplicaRequest) (pair.AdminRequest, *pair.Refusal) {
	m := &req.Replica.Member
	known, _ := ps.record.Host(m.Host)
	m.Instance = cmp.Or(m.Instance, known.Instance)
	if bad := t.chooseInstance(m); bad != nil {
		return nil, bad
	}
	req.Report = t.currentReport(*m)
	return req, t.claimInstance(ps, *m)
}

// currentReport returns what a connected agent reports of an instance, in a pair or not; nil: nothing.
func (t *Term) currentReport(m pair.Member) *pair.Report {
	h := t.hosts[m.Host]
	if h == nil || len(h.sessions) == 0 || !h.isReporting(t.now) {
		return nil
	}
	for i := range h.lastReports {
		if report := &h.lastReports[i].State; report.Member.Instance == m.Instance {
			return report
		}
	}
	return nil
}

// preparePromotion notes whether the caller may fence every member that the promotion of a replica would fence.
func (t *Term) preparePromotion(ps *pairState, req pair.PromoteReplicaRequest, limits []string) pair.AdminRequest {
	req.Limits = limits
	if t.Fence == nil {
		return req
	}
	for _, host := range pair.PlanReplicaPromotion(*ps.record, ps.watch, req.Target, t.now).Unreachable {
		if !slices.Contains(req.HostsOff, host) {
			req.Spared = cmp.Or(req.Spared, t.fenceDenialReason(host, limits))
		}
	}
	req.CanFence = req.Spared == ""
	return req
}
