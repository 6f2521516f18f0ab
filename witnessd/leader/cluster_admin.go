package leader

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// ClusterSnapshot is a snapshot of a cluster on the leader: its record and its nodes' reports.
type ClusterSnapshot struct {
	Record cluster.Record
	Watch  cluster.Watch
	Hosts  [2]ClusterHost // in the order of the record's nodes
	Now    pair.Instant
}

// Members describes the cluster's hosts as far as predictions need it: their places, and the addresses that show
// whether they also run a witness node.
func (c ClusterSnapshot) Members() (members []pair.Member) {
	for i, n := range c.Record.Nodes {
		if h := c.Hosts[i]; n.Host != "" {
			members = append(members, pair.Member{Host: n.Host, Place: h.Place, LinkAddress: net.JoinHostPort(h.Address, "0")})
		}
	}
	return members
}

// IsPlaceUnknown reports whether the host is a node of a formed cluster that has not reported to this leader.
func (c ClusterSnapshot) IsPlaceUnknown(host pair.HostID) bool {
	i := c.Record.Index(host)
	return i >= 0 && c.Record.Epoch > 0 && !c.Hosts[i].Reported
}

// ExplainNotReady returns why no prediction may rely on a node, whatever its vote, or "".
func (c ClusterSnapshot) ExplainNotReady(host pair.HostID) string {
	if i := c.Record.Index(host); i >= 0 {
		return cmp.Or(c.Hosts[i].NotReady, c.Hosts[i].Invalid)
	}
	return ""
}

// ClusterRequest is an admin request to change a cluster. AddNode creates the cluster if needed.
type ClusterRequest struct {
	Cluster    string // name or id
	Request    cluster.Request
	Labels     []string // of a new cluster, sorted
	Limits     []string // the caller's labels, all of which the cluster must have
	By, Reason string
}

// ReadClusters returns the cluster with this name or id, or all clusters sorted by name if nameOrID is empty. The
// result reflects everything committed before the call.
func (t *Term) ReadClusters(ctx context.Context, nameOrID string) ([]ClusterSnapshot, error) {
	r, err := t.runConfirmed(ctx, func(call *adminCall) {
		t.catchUp()
		names := []string{nameOrID}
		if nameOrID == "" {
			names = slices.Sorted(maps.Keys(t.clusters.byName))
		}
		var result adminResult
		for _, name := range names {
			if cs := t.findCluster(name); cs != nil && cs.exists() {
				result.clusters = append(result.clusters, t.snapshotCluster(cs))
			}
		}
		if nameOrID != "" && result.clusters == nil {
			result.err = cluster.RefuseUnknown(nameOrID)
		}
		call.sendResult(result)
	})
	return r.clusters, err
}

// ChangeCluster runs an admin request, after any pending change, and returns the cluster afterwards. basedOn is the
// revision on which the request was evaluated, also after a refusal. The ledger must support clusters.
func (t *Term) ChangeCluster(
	ctx context.Context, q ClusterRequest,
) (_ ClusterSnapshot, basedOn protocol.Revision, _ error) {
	r, err := t.runWithFreshReports(ctx, func(call *adminCall) {
		if err := t.handleClusterRequest(call, q); err != nil {
			call.sendReply(Reply{}, err)
		}
	})
	if err != nil {
		return ClusterSnapshot{}, r.reply.BasedOn, err
	}
	return r.clusters[0], r.reply.BasedOn, nil
}

// handleClusterRequest runs on the loop, after confirmation. The ledger checks that name and host are free.
func (t *Term) handleClusterRequest(call *adminCall, q ClusterRequest) error {
	cs := t.findCluster(q.Cluster)
	if _, adds := q.Request.(cluster.AddNode); adds && cs == nil && len(q.Limits) == 0 {
		cs = t.addCluster(cluster.New(t.NewID(), q.Cluster, q.Labels))
	}
	if cs == nil || !t.Ledger.HasLabels(cs.record.ID, q.Limits) {
		return cluster.RefuseUnknown(q.Cluster)
	}
	if cs.watch.Pending() {
		return errReportsPending
	}
	call.basedOn = cs.record.Revision
	if len(q.Labels) > 0 && !slices.Equal(q.Labels, cs.record.Labels) {
		return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "omit the labels, or change them with witnessctl cluster set",
			Detail: fmt.Sprintf("cluster %s exists with other labels", cs.record.Name)}
	}
	observed := t.snapshotCluster(cs).ForCampaign(t.Ledger)
	if bad := admission.AdmitCluster(t.observeFleet(q.Limits), observed, q.Request); bad != nil {
		return bad
	}
	switch c, refusal := cs.watch.HandleRequest(cs.record, q.Request, q.By, q.Reason, t.now); {
	case refusal != nil:
		return refusal
	case c == nil:
		call.sendResult(adminResult{clusters: []ClusterSnapshot{t.snapshotCluster(cs)}})
	default:
		t.proposeClusterCommand(cs, *c, call)
	}
	return nil
}

func (t *Term) findCluster(nameOrID string) *clusterState {
	return cmp.Or(t.clusters.byName[nameOrID], t.clusters.byID[pair.ID(nameOrID)])
}

func (t *Term) snapshotCluster(cs *clusterState) ClusterSnapshot {
	return ClusterSnapshot{Record: cs.record, Watch: cs.watch, Hosts: cs.hosts, Now: t.now}
}
