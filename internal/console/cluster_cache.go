package console

import (
	"context"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// clustersInterval is how often the clusters are polled. The API has no stream for them.
const clustersInterval = time.Second

// clusterCache holds the latest list of clusters.
type clusterCache struct {
	list     []view.Cluster // worst first
	recorded []view.Cluster // the same without reports, for when they are too old
	received time.Time      // local time; zero if the list is one node's stored state
	polled   bool           // a request has finished or failed
}

// pollClusters updates the clusters. After the first request it does so only if there are any.
func (c *Console) pollClusters(ctx context.Context) {
	p := c.cachedSnapshot()
	if p.clusters.polled && !p.hasClusters() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.adminClient().ListClusters(ctx, &witnessv1.ListClustersRequest{Stale: p.lacksLeader()})
	next := p.clusters
	stale := a.GetAsOf().GetStale()
	if err == nil { // otherwise the old list ages
		next = clusterCache{list: view.ClustersOf(a.GetClusters(), stale), recorded: view.ClustersOf(a.GetClusters(), true)}
		if !stale {
			next.received = clock.Now()
		}
	}
	next.polled = true
	c.updateSnapshot(func(p *snapshot) { p.clusters = next })
}

// lacksLeader reports whether only stale reads can be expected to succeed.
func (p *snapshot) lacksLeader() bool {
	return !p.isCurrent() && p.status != nil && p.status.GetLeader() == ""
}

func (p *snapshot) hasClusters() bool { return p.status.GetClusters() > 0 || len(p.clusters.list) > 0 }

// knowsClusters reports whether the clusters, if there are any, are recent and come from a leader.
func (p *snapshot) knowsClusters() bool {
	return !p.hasClusters() || clock.Since(p.clusters.received) <= staleTimeout
}

// listClusters returns the clusters, worst first. Once updates have stopped, it returns only their records.
func (p *snapshot) listClusters() []view.Cluster {
	if p.knowsClusters() {
		return p.clusters.list
	}
	return p.clusters.recorded
}

func (p *snapshot) filterClusters(wanted func(view.Cluster) bool) []view.Cluster {
	return slices.DeleteFunc(slices.Clone(p.listClusters()), func(m view.Cluster) bool { return !wanted(m) })
}

// findHostClusters returns the cluster of a host as a list, which is empty if it has none.
func (p *snapshot) findHostClusters(host string) []view.Cluster {
	return p.filterClusters(func(m view.Cluster) bool { return m.FindNode(host) != nil })
}
