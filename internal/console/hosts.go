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

// machine aggregates a host's reports for all its pairs.
type machine struct {
	view.Host
	Agent             string
	Fences            []string // distinct fencing levels
	Certificate       bool     // it has a certificate warning
	Problems          int
	Down, Unprotected int
	entries           []*entry
}

// machines returns all hosts, those with problems first.
func machines(pairs []*entry) []*machine {
	all := map[string]*machine{}
	for _, e := range pairs {
		for _, m := range e.GetMembers() {
			one := all[m.GetHost()]
			if one == nil {
				one = &machine{Host: view.Host{Name: m.GetHost()}}
				all[m.GetHost()] = one
			}
			one.add(e)
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *machine) int {
		return cmp.Or(order(b.Silent, a.Silent), cmp.Compare(b.Problems, a.Problems),
			order(b.Certificate, a.Certificate), strings.Compare(a.Name, b.Name))
	})
}

func order(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}

func (m *machine) add(e *entry) {
	m.entries = append(m.entries, e)
	m.Add(e.Pair)
	if e.Down() {
		m.Down++
	}
	if e.Unprotected() {
		m.Unprotected++
	}
	for _, h := range e.GetHosts() {
		if h.GetHost() != m.Name {
			continue
		}
		m.Agent = cmp.Or(h.GetAgent().GetVersion(), m.Agent)
		r := h.GetReport()
		if level := cmp.Or(r.GetFenceLevel(), "none"); h.GetHeard() && !slices.Contains(m.Fences, level) {
			m.Fences = append(m.Fences, level)
		}
		m.Certificate = m.Certificate || r.GetEngine().GetCertWarning()
		if r.GetComplaint() != "" || r.GetEngine().GetWarning() != "" {
			m.Problems++
		}
	}
}

// Report formats the age of the host's latest report.
func (m *machine) Report() table.Cell {
	if silent := m.Silence(); silent != "" {
		return table.Cell{Text: silent, Style: table.Bad}
	}
	return table.Cell{Text: view.Duration(m.Age) + " ago"}
}

// Pairs returns the number of the host's pairs.
func (m *machine) Pairs() int { return len(m.entries) }

// Fence lists the host's fencing levels.
func (m *machine) Fence() string { return strings.Join(m.Fences, ", ") }

// Where lists the host's location labels.
func (m *machine) Where() string { return strings.Join(m.Place, ", ") }

type hostsData struct {
	Query      string
	All, Found int
	Hosts      []*machine
	Free       []string // in no pair
	Window     window
}

func (c *Console) hosts(r *http.Request) (page, error) {
	all := machines(c.look(r.Context()).pairs)
	d := hostsData{Query: r.URL.Query().Get("q"), All: len(all)}
	words := strings.Fields(strings.ToLower(d.Query))
	all = slices.DeleteFunc(all, func(m *machine) bool {
		text := strings.ToLower(m.Name + " " + strings.Join(m.Place, " ") + " " + m.Fence() + " " + m.Agent)
		return slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	})
	d.Found = len(all)
	d.Hosts, d.Window = cut(r.URL, all)
	ctx, cancel := context.WithTimeout(r.Context(), answer)
	defer cancel()
	// Users limited by labels are denied this call.
	if a, err := c.admin().ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{}); err == nil {
		d.Free = a.GetFree()
	}
	return page{Template: "hosts", Title: "Hosts", Data: d}, nil
}

type hostData struct {
	*machine
	Messages []said
	Rows     []row
	Window   window
}

// said is an error, warning or note that a host reports for one or more pairs.
type said struct {
	Pairs []string
	Text  string
	Class string
}

func (c *Console) host(r *http.Request) (page, error) {
	name := r.PathValue("host")
	all := machines(c.look(r.Context()).pairs)
	i := slices.IndexFunc(all, func(m *machine) bool { return m.Name == name })
	if i < 0 {
		return page{}, &missing{"none of the pairs visible to you is on " + name}
	}
	d := hostData{machine: all[i], Messages: all[i].says()}
	entries := slices.Clone(all[i].entries)
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(a.rank, b.rank) })
	entries, d.Window = cut(r.URL, entries)
	d.Rows = c.rows(entries)
	return page{Template: "host", Title: name, Data: d}, nil
}

// says merges the identical messages of a host's pairs.
func (m *machine) says() []said {
	var list []said
	add := func(pair, text string, style table.Style) {
		if text == "" {
			return
		}
		text = table.Clean(text)
		i := slices.IndexFunc(list, func(s said) bool { return s.Text == text })
		if i < 0 {
			i, list = len(list), append(list, said{Text: text, Class: look(style)})
		}
		list[i].Pairs = append(list[i].Pairs, pair)
	}
	for _, e := range m.entries {
		for _, h := range e.GetHosts() {
			if h.GetHost() == m.Name {
				r := h.GetReport()
				add(e.GetName(), r.GetComplaint(), table.Bad)
				for _, w := range view.HostWarnings(h) {
					add(e.GetName(), w.GetText(), view.Remark{Severity: w.GetSeverity()}.Style())
				}
				add(e.GetName(), r.GetFenceNote(), table.Plain)
			}
		}
	}
	return list
}
