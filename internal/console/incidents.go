package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// maxIncidents limits the list to what one ListEvents response can hold.
	maxIncidents = 1000
	// incidentsInterval is how often the history is read while no pair has a new cost.
	incidentsInterval = time.Minute
)

// incidentRow is a failover or an outage in a list.
type incidentRow struct {
	Pair, Path, What, At, Cost string
	Cluster                    bool // Pair names a corosync cluster
	Missed                     bool // the RTO or RPO was exceeded
	at, ended                  time.Time
	Ongoing                    string // says so, and for how long; empty: it has ended
	Lost                       bool   // commits were or may have been lost
}

// history caches the list of incidents.
type history struct {
	incidents []view.Incident
	clusters  []incidentRow
	read      time.Time // local time; zero if never read
	version   int64     // of the pairs when it was read, see incidentVersion
	readError string    // error of the last read, if any
}

// incidentVersion returns a checksum that changes whenever an incident ends. Listing incidents scans the
// witness's whole history, so the list is cached until then.
func (p *snapshot) incidentVersion() (sum int64) {
	for _, e := range p.pairs {
		sum += e.GetCost().GetAt().AsTime().UnixMilli() + e.GetLast().GetEnded().AsTime().UnixMilli()
		sum += e.GetEpochChanged().AsTime().UnixMilli() // a break glass has neither a cost nor a procedure
		if e.GetCost().GetServed() != (e.GetDrill() != nil) {
			sum++
		}
	}
	for _, m := range p.clusters.list {
		sum += int64(m.GetRevision()) + int64(m.GetState())<<32
	}
	return sum
}

// readIncidents refreshes the snapshot's history if necessary, and returns it.
func (c *Console) readIncidents(ctx context.Context, p *snapshot) history {
	h := p.history
	version := p.incidentVersion()
	if h.version == version && clock.Since(h.read) < incidentsInterval {
		return h
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// A follower may lag behind the leader's pairs, so a stale read is used only if there is no leader.
	a, err := c.adminClient().ListEvents(ctx, &witnessv1.ListEventsRequest{
		Lasting: true, Incidents: true, Limit: maxIncidents, Stale: !p.isCurrent(),
	})
	if err != nil {
		h.readError = errorText(err)
	} else {
		h = history{incidents: view.IncidentsOf(a.GetEvents()), read: clock.Now(), version: version}
		h.clusters = clusterIncidents(a.GetEvents())
	}
	c.updateSnapshot(func(p *snapshot) { p.history = h })
	return h
}

// ongoingOutages lists the first of the pairs that are down, the worst first, and counts the rest.
func (c *Console) ongoingOutages(p *snapshot) (rows []incidentRow, more int) {
	if !p.isCurrent() {
		return nil, 0
	}
	down := p.filterPairs((*entry).Down)
	for _, e := range down[:min(len(down), overviewRows)] {
		r := incidentRow{
			Pair: e.GetName(), What: e.State.Word, At: c.formatTime(e.Since), Ongoing: "ongoing",
			Cost: table.Clean(view.Diagnose(e.Pair, nil).Why),
		}
		if length := stateDuration(e); length != "" {
			r.Ongoing += " for " + length
		}
		if e.AtLeast {
			r.At = "before " + r.At
		}
		rows = append(rows, r)
	}
	return rows, len(down) - len(rows)
}

// incidentRows lists the incidents that ended after a moment, by their start and the newest first. A pair's last cost
// stands in for one that the history does not have yet.
func (c *Console) incidentRows(p *snapshot, h history, after time.Time) []incidentRow {
	rows := slices.Clone(h.clusters)
	listed := map[string]bool{}
	for _, i := range h.incidents {
		listed[i.Procedure] = true
		rows = append(rows, recordedIncident(i))
	}
	for _, e := range p.pairs {
		k := e.GetCost()
		q := e.GetPolicy()
		unplanned := k.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER ||
			k.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED || view.PromotesReplica(k.GetKind())
		drill := k.GetProcedure()[:max(0, strings.LastIndexByte(k.GetProcedure(), '-'))]
		if !unplanned || listed[k.GetProcedure()] || (view.OfDrill(drill) && listed[drill]) {
			continue
		}
		rows = append(rows, incidentRow{
			Pair: e.GetName(), Path: incidentPath(k.GetProcedure(), e.GetName()), at: k.GetAt().AsTime(),
			What: view.CostTitle(k), Cost: view.Impact(e.Pair), Lost: k.GetLoss().AsDuration() > 0 || k.GetLossMore(),
			Missed: k.GetOutage().AsDuration() > q.GetRto().AsDuration() || k.GetLoss().AsDuration() > q.GetRpo().AsDuration(),
		})
	}
	rows = slices.DeleteFunc(rows, func(r incidentRow) bool { return !r.at.After(after) && !r.ended.After(after) })
	slices.SortStableFunc(rows, func(a, b incidentRow) int { return b.at.Compare(a.at) })
	rows = rows[:min(len(rows), maxIncidents)]
	for i := range rows {
		rows[i].At += c.formatTime(rows[i].at)
	}
	return rows
}

func recordedIncident(i view.Incident) incidentRow {
	r := incidentRow{
		Pair: i.Pair, at: i.Ended.Add(-time.Duration(i.OutageMs) * time.Millisecond), ended: i.Ended, Missed: i.Missed(),
		Cost: table.Clean(view.IncidentDetail(i)), What: i.Kind + " to " + i.Host,
		Path: incidentPath(i.Procedure, i.Pair),
	}
	if i.OutageMore {
		r.At = "before "
	}
	switch i.Kind {
	case view.IncidentOutage:
		r.What = "outage of " + i.Host + ", no failover"
		r.Path = ""
		r.Cost = cmp.Or(view.CutImpact(r.Cost), r.Cost) // the event has the cause
		return r
	case view.BreakGlass:
		r.What = i.Kind
		r.Path = ""
		r.Cost = "outage and loss unknown; " + r.Cost
	case view.ForcedPromotion:
		r.What = i.Kind + " of " + i.Host
	case view.Drill:
		r.What = "drill: failover from " + i.Host
		r.Path = ""
	default:
		r.Cost = cmp.Or(view.CutImpact(r.Cost), r.Cost)
	}
	r.Lost = i.LossMs > 0 || i.LossMore
	if i.Measured && !r.Lost {
		downtime := table.Clean(view.IncidentDowntime(i))
		r.Cost = downtime + " without a primary, no logged commit lost"
		if i.Unexamined {
			r.Cost = downtime + " without a primary, no loss known"
		}
	}
	return r
}

// clusterIncidents lists the events in which a cluster's vote moved or was withheld.
func clusterIncidents(events []*witnessv1.Event) (rows []incidentRow) {
	titles := map[string]string{
		"CLUSTER_VOTE_MOVED": "vote moved to ", "CLUSTER_FORCED": "vote forced to ", "CLUSTER_NO_VOTE": "no vote for ",
	}
	for _, e := range events {
		if title, ok := titles[e.GetKind()]; ok {
			rows = append(rows, incidentRow{
				Pair: e.GetPairName(), Cluster: true, What: title + e.GetHost(), Cost: table.Clean(e.GetCause()),
				at: e.GetAt().AsTime(),
			})
		}
	}
	return rows
}

type incidentsData struct {
	Clusters []view.Cluster // those that may be down
	MoreDown int            // pairs that are down and not listed
	Rows     []incidentRow
	Trouble  string
}

// incidentsPage lists the pairs and clusters that are down, and past failovers and outages.
func (c *Console) incidentsPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	h := c.readIncidents(r.Context(), p)
	d := incidentsData{Clusters: p.filterClusters(view.Cluster.Down), Trouble: h.readError}
	d.Rows, d.MoreDown = c.ongoingOutages(p)
	d.Rows = append(d.Rows, c.incidentRows(p, h, time.Time{})...)
	return page{Template: "incidents", Title: "Incidents", Data: d}, nil
}
