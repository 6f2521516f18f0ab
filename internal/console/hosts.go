package console

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// hostSummary aggregates a host's reports for all its pairs and its cluster.
type hostSummary struct {
	view.Host
	Agent             string
	Fences            []string // distinct fencing levels
	Certificate       bool     // it has a certificate warning
	Problems          int
	Down, Unprotected int
	entries           []*entry
	health            health // the worst of its pairs and its cluster
}

// summarizeHosts returns all hosts, those with problems first.
func summarizeHosts(p *snapshot) []*hostSummary {
	all := map[string]*hostSummary{}
	of := func(name string) *hostSummary {
		if all[name] == nil {
			all[name] = &hostSummary{Host: view.Host{Name: name}}
		}
		return all[name]
	}
	for _, e := range p.pairs {
		for _, m := range view.AllMembers(e.Pair) {
			of(m.GetHost()).addPair(e)
		}
	}
	for _, m := range p.listClusters() {
		for _, host := range m.Hosts() {
			of(host).addCluster(m)
		}
	}
	current := p.isCurrent()
	for _, m := range all {
		switch {
		case !current:
			m.Silent = false
			m.Heard = false
			m.health = healthUnknown
			m.Down = 0
			m.Unprotected = 0
		case m.Silent:
			m.health = healthDown
		case m.Cluster != "" && !p.knowsClusters() && m.health < healthWarned:
			m.health = healthUnknown
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *hostSummary) int {
		return cmp.Or(compareBools(b.Silent, a.Silent), cmp.Compare(b.Problems, a.Problems),
			compareBools(b.Certificate, a.Certificate), strings.Compare(a.Name, b.Name))
	})
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}

func (m *hostSummary) addPair(e *entry) {
	m.entries = append(m.entries, e)
	m.Add(e.Pair)
	m.health = max(m.health, e.health)
	if e.Down() {
		m.Down++
	}
	if e.Unprotected() {
		m.Unprotected++
	}
	for _, h := range view.AllHosts(e.Pair) {
		if h.GetHost() != m.Name {
			continue
		}
		m.Agent = cmp.Or(h.GetAgent().GetVersion(), m.Agent)
		r := h.GetReport()
		if level := cmp.Or(r.GetFenceLevel(), "none"); h.GetHeard() && !slices.Contains(m.Fences, level) {
			m.Fences = append(m.Fences, level)
		}
		m.Certificate = m.Certificate || r.GetEngine().GetCertWarning()
		if view.Complaint(h) != "" || len(view.HostWarnings(h)) > 0 {
			m.Problems++
		}
	}
}

func (m *hostSummary) addCluster(c view.Cluster) {
	m.AddCluster(c)
	m.health = max(m.health, classifyCluster(c))
	for _, w := range c.GetWarnings() {
		m.Certificate = m.Certificate || (w.GetHost() == m.Name && w.GetCode() == "certificate")
	}
}

// Report formats the age of the host's latest report.
func (m *hostSummary) Report() table.Cell {
	if silent := m.Silence(); silent != "" {
		return table.Cell{Text: silent, Style: table.Bad}
	}
	if !m.Heard { // the data is stale
		return table.Cell{Text: "unknown", Style: table.Warn}
	}
	return table.Cell{Text: view.Duration(m.Age) + " ago"}
}

// DrainState describes a host that is marked as drained. The mark is set before the primaries move, so "drained" alone
// could invite a reboot that causes an outage.
func (m *hostSummary) DrainState() string {
	if m.Primaries > 0 {
		return "drain incomplete"
	}
	return "drained"
}

// Pairs returns the number of the host's pairs.
func (m *hostSummary) Pairs() int { return len(m.entries) }

// Fence lists the host's fencing levels.
func (m *hostSummary) Fence() string { return strings.Join(m.Fences, ", ") }

// GetPlace returns the host's location labels.
func (m *hostSummary) GetPlace() []string { return m.Place }

// Where lists the host's location labels.
func (m *hostSummary) Where() string { return strings.Join(m.Place, ", ") }

type hostsData struct {
	Query      string
	All, Found int
	Hosts      []*hostSummary
	Free       []string // in no pair
	Window     pagination
}

func (c *Console) hostsPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	all := summarizeHosts(p)
	d := hostsData{Query: r.URL.Query().Get("q"), All: len(all)}
	words := strings.Fields(strings.ToLower(d.Query))
	all = slices.DeleteFunc(all, func(m *hostSummary) bool {
		text := strings.ToLower(strings.Join(append([]string{m.Name, m.Fence(), m.Agent, m.Cluster}, m.Place...), " "))
		return slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	})
	d.Found = len(all)
	d.Hosts, d.Window = paginate(r.URL, all)
	if p.isCurrent() { // otherwise the page would wait for a leader
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		// Users limited by labels get no hosts from this call.
		if a, err := c.adminClient().ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{}); err == nil {
			d.Free = a.GetFree()
		}
	}
	return page{Template: "hosts", Title: "Hosts", Data: d}, nil
}

type hostData struct {
	*hostSummary
	Diagnoses []diagnosis
	Offers    offers
	Messages  []hostMessage
	Rows      []row
	Clusters  []view.Cluster
	Window    pagination
}

// hostMessage is an error, warning or note that a host reports for one or more pairs.
type hostMessage struct {
	Pairs []string
	Text  string
	Class string
}

func (c *Console) hostPage(r *http.Request) (page, error) {
	name := r.PathValue("host")
	p := c.awaitSnapshot(r.Context())
	all := summarizeHosts(p)
	i := slices.IndexFunc(all, func(m *hostSummary) bool { return m.Name == name })
	if i < 0 {
		return page{}, &notFoundError{"none of the pairs visible to you is on " + name}
	}
	d := hostData{hostSummary: all[i], Messages: all[i].groupMessages(), Clusters: p.findHostClusters(name)}
	entries := slices.Clone(all[i].entries)
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(a.rank, b.rank) })
	d.Diagnoses = diagnoseAll(p, entries)
	entries, d.Window = paginate(r.URL, entries)
	if c.options.By != "" && p.isTrusted() && d.Pairs() > 0 {
		d.Offers = c.offerDrain(r.Context(), d.hostSummary)
	}
	d.Rows = c.pairRows(entries)
	return page{Template: "host", Title: name, Data: d}, nil
}

// groupMessages merges the identical messages of a host's pairs.
func (m *hostSummary) groupMessages() []hostMessage {
	var list []hostMessage
	add := func(pair, text string, style table.Style) {
		if text == "" {
			return
		}
		text = table.Clean(text)
		i := slices.IndexFunc(list, func(s hostMessage) bool { return s.Text == text })
		if i < 0 {
			i = len(list)
			list = append(list, hostMessage{Text: text, Class: cssClass(style)})
		}
		list[i].Pairs = append(list[i].Pairs, pair)
	}
	for _, e := range m.entries {
		for _, h := range view.AllHosts(e.Pair) {
			if h.GetHost() == m.Name {
				r := h.GetReport()
				add(e.GetName(), view.Complaint(h), table.Bad)
				for _, w := range view.HostWarnings(h) {
					add(e.GetName(), w.GetText(), view.Remark{Severity: w.GetSeverity()}.Style())
				}
				if note := r.GetFenceNote(); note != "" {
					add(e.GetName(), "fencing: "+note, table.Plain)
				}
			}
		}
	}
	return list
}
