package console

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// overviewRows limits each list on the overview page.
const overviewRows = 12

// row is a pair in a list.
type row struct {
	Name, Word, Note, Since string
	Class, Lag, Software    string
	Primary, Mirror         hostName
	Replicas                []hostName
}

// hostName is a host of a pair, and whether it is unreachable.
type hostName struct {
	Name   string
	Silent bool
}

// pairRows formats pairs for a list. If the data is stale, it shows only their recorded roles.
func (c *Console) pairRows(list []*entry) []row {
	var rows []row
	current := c.cachedSnapshot().isCurrent()
	for _, e := range list {
		r := row{
			Name: e.GetName(), Software: view.Software(e.Pair), Word: "unknown", Class: cssClass(table.Faint), Lag: "?",
			Note:    "last recorded as " + e.State.Word,
			Primary: hostNameOf(e, e.GetPrimary()), Mirror: hostNameOf(e, e.GetMirror()), Replicas: replicaNames(e),
		}
		if current {
			r.Word, r.Class, r.Note = e.State.Word, c.trustedClass(e.State.Style()), table.Clean(e.State.Note)
			if e.Down() {
				r.Note = table.Clean(view.Diagnose(e.Pair, nil).Why)
			}
			r.Since = stateDuration(e)
			r.Lag = view.DescribeMirrorLag(e.Pair)
		}
		rows = append(rows, r)
	}
	return rows
}

func replicaNames(e *entry) (names []hostName) {
	for _, c := range e.GetReplicas() {
		names = append(names, hostNameOf(e, view.ReplicaHost(c)))
	}
	return names
}

// anyReplicas reports whether a list needs a column for replicas.
func anyReplicas(rows []row) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return len(r.Replicas) > 0 })
}

func hostNameOf(e *entry, name string) hostName {
	for _, h := range view.AllHosts(e.Pair) {
		if h.GetHost() == name {
			return hostName{name, !h.GetFresh()}
		}
	}
	return hostName{Name: name}
}

// stateDuration formats how long a pair has been unhealthy, or returns "" if it is healthy or the time is unknown.
func stateDuration(e *entry) string {
	length := max(0, e.GetAsOf().GetAt().AsTime().Sub(e.Since))
	switch {
	case e.State.Level == view.Fine, e.AtLeast && length < time.Minute:
		return ""
	case e.AtLeast:
		return "at least " + view.Duration(length)
	default:
		return view.Duration(length)
	}
}

// shortList holds the first rows of a list, and its total length.
type shortList struct {
	Rows []row
	All  int
	More string // path of the full list; empty if all rows are shown
}

func (c *Console) newShortList(list []*entry, more string) shortList {
	f := shortList{Rows: c.pairRows(list[:min(len(list), overviewRows)]), All: len(list)}
	if len(list) > overviewRows {
		f.More = more
	}
	return f
}

type overviewData struct {
	Known, Current      bool
	HistoryKnown        bool
	Headline, Survives  table.Cell
	All                 int
	Down, MoreDown      int // all pairs that are down, and those that Incidents omits
	Unprotected, Warned shortList
	Others              shortList // the healthy pairs, or all if the data is stale
	Diagnoses           []diagnosis
	NodeProblems        []table.Cell // warnings that are too minor for a diagnosis
	Tiles               []tile
	Map                 siteMap
	Witness             table.Cell
	Incidents           []incidentRow
	unreachableHosts    int
	Clusters            clusterOverview
}

// overviewPage shows what is down, what would not survive another failure, and the witness's quorum.
func (c *Console) overviewPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	d := overviewData{
		Known: p.asOf != nil, Current: p.isCurrent(), All: len(p.pairs), Witness: quorumCell(p, p.status, p.alone),
		Down:        len(p.filterPairs((*entry).Down)),
		Unprotected: c.newShortList(p.filterPairs((*entry).Unprotected), "/pairs?q=is%3Dunprotected"),
		Warned:      c.newShortList(p.filterPairs((*entry).Warned), "/pairs?q=is%3Dwarned"),
		Clusters:    summarizeClusters(p),
	}
	others := p.pairs
	if p.isCurrent() {
		others = p.filterPairs(func(e *entry) bool { return e.health < healthWarned })
	} else {
		d.Down = 0
		d.Unprotected = shortList{}
		d.Warned = shortList{}
	}
	all := summarizeHosts(p)
	d.Others, d.Tiles, d.Map = c.newShortList(others, "/pairs"), countFleet(p, d.Clusters), drawSiteMap(p, all)
	h := p.history
	if p.isCurrent() && clock.Since(h.read) > idleTimeout { // the console may have been idle since
		h = c.readIncidents(r.Context(), p)
	}
	d.HistoryKnown = p.isCurrent() && !h.read.IsZero() && h.readError == ""
	past := c.incidentRows(p, h, p.asOf.GetAt().AsTime().Add(-24*time.Hour))
	d.Incidents, d.MoreDown = c.ongoingOutages(p)
	d.Incidents = append(d.Incidents, past[:min(len(past), overviewRows)]...)
	d.unreachableHosts = len(slices.DeleteFunc(all, func(m *hostSummary) bool { return !m.Silent }))
	d.Diagnoses = diagnoseAll(p, p.filterPairs(func(e *entry) bool { return e.health >= healthWarned }))
	if p.knowsNodes() && len(diagnoseWitness(p)) == 0 {
		d.NodeProblems = view.ProblemWarnings(p.status)
	}
	d.Headline, d.Survives = headlineCell(p, d), survivalCell(p, d)
	return page{Template: "now", Title: "Overview", Data: d}, nil
}

// headlineCell is green only if every pair and cluster is known to be up and protected, and every node is active.
func headlineCell(p *snapshot, d overviewData) table.Cell {
	c := table.Cell{Text: "Nothing is down", Style: table.Good}
	voters := view.Voters(p.status)
	subjects := "pairs"
	if p.hasClusters() {
		subjects = "pairs and clusters"
	}
	problemStyle, hasProblem := view.ProblemStyle(p.status.GetNodes()...)
	switch {
	case p.lacksLeader():
		return table.Cell{Text: "The witness has no leader: the state of the " + subjects + " is unknown", Style: table.Bad}
	case !p.isCurrent():
		return table.Cell{Text: "The state of the " + subjects + " is unknown", Style: table.Bad}
	case d.Down > 0 || d.Clusters.Down > 0:
		c = table.Cell{Text: d.countDown(), Style: table.Bad}
	case !p.knowsClusters():
		c = table.Cell{Text: "The state of the clusters is unknown", Style: table.Bad}
	case !p.hasQuorum():
		c = table.Cell{Text: "The witness is not known to have a quorum", Style: table.Bad}
	case voters.Active < voters.Total && problemStyle != table.Bad:
		c = table.Cell{Text: "No outage, a witness node is down", Style: table.Warn}
	case hasProblem:
		c = table.Cell{Text: "No outage, a witness node has a problem", Style: problemStyle}
	case d.All == 0 && d.Clusters.All == 0:
		c.Text = "There are no pairs"
	case d.unreachableHosts > 0:
		c = table.Cell{Text: "No outage", Style: table.Warn}
	case d.Unprotected.All > 0 || d.Clusters.Unprotected > 0:
		c.Style = table.Warn
	}
	if d.unreachableHosts > 0 {
		c.Text += ", " + plural(d.unreachableHosts, "host is unreachable", "hosts are unreachable")
	}
	return c
}

func (d overviewData) countDown() string {
	var parts []string
	if n := d.Down; n > 0 {
		parts = append(parts, plural(n, "pair", "pairs")+" of "+formatCount(d.All)+" down")
	}
	if n := d.Clusters.Down; n > 0 {
		parts = append(parts, plural(n, "cluster", "clusters")+" of "+formatCount(d.Clusters.All)+" may be down")
	}
	return strings.Join(parts, ", ")
}

// survivalCell shows whether every pair would survive another failure. An unknown state is never shown as yes.
// The cell is empty while a pair is down, which the headline states.
func survivalCell(p *snapshot, d overviewData) table.Cell {
	switch watched := len(p.filterPairs((*entry).Watched)); {
	case p.status != nil && p.status.GetLeader() == "":
		return table.Cell{Text: "no, nothing can fail over while the witness has no leader", Style: table.Bad}
	case !p.isCurrent():
		return table.Cell{Text: "unknown: the data is stale", Style: table.Bad}
	case d.Down > 0:
		return table.Cell{}
	case d.Unprotected.All > 0:
		return table.Cell{Text: "no, " + plural(d.Unprotected.All, "pair", "pairs") + " would not", Style: table.Warn}
	case !p.hasQuorum():
		return table.Cell{Text: "unknown: nothing can fail over without a quorum", Style: table.Bad}
	case watched > 0:
		return table.Cell{Text: "unknown for " + plural(watched, "pair", "pairs") + " that the witness only monitors"}
	}
	return table.Cell{Text: "yes", Style: table.Good}
}

// quorumCell shows whether the witness can lose a node; alone is as in [view.View.Status].
func quorumCell(p *snapshot, s *witnessv1.GetStatusResponse, alone bool) table.Cell {
	switch {
	case s == nil:
		return table.Cell{Text: "unknown: no node has reported the status of the witness", Style: table.Bad}
	case s.GetLeader() == "":
		return table.Cell{Text: "no leader is known: no failover is possible", Style: table.Bad}
	case alone, !p.isCurrent(), clock.Since(p.statusReceived) > statusTimeout:
		return table.Cell{Text: "unknown: no recent update from the leader", Style: table.Bad}
	default:
		return view.Quorum(s)
	}
}
