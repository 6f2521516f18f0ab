package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// clusterOverview is the clusters' part of the overview page. It is zero if there are none.
type clusterOverview struct {
	All, Down, Unprotected int
	Survives               table.Cell
	Rows                   []view.Cluster // worst first
	More                   bool
}

func summarizeClusters(p *snapshot) (o clusterOverview) {
	if !p.hasClusters() {
		return o
	}
	o.All, o.Down = len(p.listClusters()), len(p.filterClusters(view.Cluster.Down))
	o.Unprotected = o.All - len(p.filterClusters(view.Cluster.Protected))
	rows := p.listClusters()
	o.Rows = rows[:min(len(rows), overviewRows)]
	o.More = len(rows) > overviewRows
	switch {
	case p.lacksLeader():
		o.Survives = table.Cell{Text: "no, no vote can move while the witness has no leader", Style: table.Bad}
	case !p.knowsClusters(), !p.isTrusted():
		o.Survives = table.Cell{Text: "unknown: the data is stale", Style: table.Bad}
	case o.Unprotected > 0:
		o.Survives = table.Cell{Text: "no, " + plural(o.Unprotected, "cluster", "clusters") + " may not", Style: table.Warn}
	default:
		o.Survives = table.Cell{Text: "yes", Style: table.Good}
	}
	return o
}

type clustersData struct {
	Query      string
	All, Found int
	Known      bool
	Rows       []view.Cluster
	Window     pagination
}

func (c *Console) clustersPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	d := clustersData{Query: r.URL.Query().Get("q"), All: len(p.listClusters()), Known: p.isCurrent() && p.knowsClusters()}
	words := strings.Fields(strings.ToLower(d.Query))
	found := p.filterClusters(func(m view.Cluster) bool {
		terms := slices.Concat([]string{m.GetName(), m.Summary.Word}, m.Hosts(), m.GetLabels())
		text := strings.ToLower(strings.Join(terms, " "))
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	})
	d.Found = len(found)
	d.Rows, d.Window = paginate(r.URL, found)
	return page{Template: "clusters", Title: "Clusters", Data: d}, nil
}

type clusterData struct {
	view.Cluster
	Losses, Record []view.Fact
	Events         []event
	Trouble        string // why part of the page is missing
	MayForce       bool
	NextHandover   string // the policy that the user can change to now; empty: none
}

// clusterPage shows which nodes have quorum, whether the cluster can lose one, and what to do.
func (c *Console) clusterPage(r *http.Request) (page, error) {
	name := r.PathValue("cluster")
	d := clusterData{}
	stale := c.awaitSnapshot(r.Context()).lacksLeader()
	a, err := c.fetchCluster(r.Context(), name, stale)
	if code := status.Code(err); !stale && (code == codes.Unavailable || code == codes.DeadlineExceeded) {
		d.Trouble = errorText(err)
		a, err = c.fetchCluster(r.Context(), name, true)
	}
	if err != nil {
		return page{}, err
	}
	d.Cluster = view.ClusterWithLosses(a)
	d.Losses, d.Record = view.ClusterLosses(a.GetLosses()), c.view.ClusterRecord(d.Cluster, a.GetAsOf())
	if c.options.Admin && !d.Stale {
		d.MayForce = d.FindHostOff() != ""
		if next, ok := nextHandover(d.Cluster); ok {
			d.NextHandover = view.Handover(next)
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	events, err := c.fetchEvents(ctx, d.GetId())
	d.Events = c.eventRows(events)
	if err != nil {
		d.Trouble = errorText(err)
	}
	return page{Template: "cluster", Title: d.GetName(), Data: d}, nil
}

func (c *Console) fetchCluster(ctx context.Context, name string, stale bool) (*witnessv1.GetClusterResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.adminClient().GetCluster(ctx, &witnessv1.GetClusterRequest{Cluster: name, Stale: stale})
	if code := status.Code(err); code == codes.NotFound || code == codes.InvalidArgument {
		return nil, &notFoundError{"there is no cluster " + name + " visible to you; it may have been removed"}
	}
	return a, err
}
