package console

import (
	"net/http"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// shownNow limits each list on the overview page.
const shownNow = 12

// row is a pair in a list.
type row struct {
	Name, Word, Note, Since string
	Class                   string
	Primary, Mirror         hostName
}

// hostName is a host of a pair, and whether it is unreachable.
type hostName struct {
	Name   string
	Silent bool
}

func (c *Console) rows(list []*entry) []row {
	var rows []row
	for _, e := range list {
		rows = append(rows, row{
			Name: e.GetName(), Word: e.State.Word, Class: c.class(e.State.Style()),
			Note: table.Clean(e.State.Note), Since: since(e),
			Primary: named(e, e.GetPrimary()), Mirror: named(e, e.GetMirror()),
		})
	}
	return rows
}

func named(e *entry, name string) hostName {
	for _, h := range e.GetHosts() {
		if h.GetHost() == name {
			return hostName{name, !h.GetFresh()}
		}
	}
	return hostName{Name: name}
}

// since formats how long a pair has been unhealthy, or returns "" if it is healthy or the time is unknown.
func since(e *entry) string {
	length := max(0, e.GetAsOf().GetAt().AsTime().Sub(e.Since))
	switch {
	case e.State.Level == view.Fine, e.Least && length < time.Minute:
		return ""
	case e.Least:
		return "at least " + view.Duration(length)
	default:
		return view.Duration(length)
	}
}

// few holds the first rows of a list, and its total length.
type few struct {
	Rows []row
	All  int
	More string // path of the full list; empty if all rows are shown
}

func (c *Console) few(list []*entry, more string) few {
	f := few{Rows: c.rows(list[:min(len(list), shownNow)]), All: len(list)}
	if len(list) > shownNow {
		f.More = more
	}
	return f
}

type nowData struct {
	Known                     bool
	Headline, Survives        table.Cell
	All                       int
	Down, Unprotected, Warned few
	Witness                   table.Cell
	Incidents                 []incidentRow
	Silent                    string // the unreachable hosts and the age of their reports
	SilentHosts               string // how many
}

// now shows what is down, what would not survive another failure, and the witness's quorum.
func (c *Console) now(r *http.Request) (page, error) {
	p := c.look(r.Context())
	d := nowData{
		Known: p.asOf != nil, All: len(p.pairs), Witness: witnessNow(p, p.status, p.alone),
		Down:        c.few(p.which((*entry).Down), "/pairs?q=is%3Ddown"),
		Unprotected: c.few(p.which((*entry).Unprotected), "/pairs?q=is%3Dunprotected"),
		Warned:      c.few(p.which((*entry).Warned), "/pairs?q=is%3Dwarned"),
	}
	h := p.history
	if p.current() && now().Sub(h.read) > patience { // the console may have been idle since
		h = c.readIncidents(r.Context(), p)
	}
	d.Incidents = c.incidentRows(p, h, p.asOf.GetAt().AsTime().Add(-24*time.Hour))
	d.Incidents = d.Incidents[:min(len(d.Incidents), shownNow)]
	silent := slices.DeleteFunc(machines(p.pairs), func(m *machine) bool { return !m.Silent })
	hosts := make([]*view.Host, len(silent))
	for i, m := range silent {
		hosts[i] = &m.Host
	}
	d.Silent, d.SilentHosts = view.Silent(hosts), plural(len(hosts), "host is unreachable", "hosts are unreachable")
	d.Headline, d.Survives = headline(p, d), survives(p, d)
	return page{Template: "now", Title: "Overview", Data: d}, nil
}

// headline is green only if every pair is known to be up and protected, and every node is active.
func headline(p *picture, d nowData) table.Cell {
	c := table.Cell{Text: "Nothing is down", Style: table.Good}
	voters := view.Voters(p.status)
	switch {
	case !p.current() && p.status != nil && p.status.GetLeader() == "":
		return table.Cell{Text: "The witness has no leader: the state of the pairs is unknown", Style: table.Bad}
	case !p.current():
		return table.Cell{Text: "The state of the pairs is unknown", Style: table.Bad}
	case d.Down.All > 0:
		c = table.Cell{Text: plural(d.Down.All, "pair", "pairs") + " of " + count(d.All) + " down", Style: table.Bad}
	case !p.quorum():
		c = table.Cell{Text: "The witness is not known to have a quorum", Style: table.Bad}
	case voters.Active < voters.Total:
		c = table.Cell{Text: "No pair is down, but a node of the witness is", Style: table.Warn}
	case d.All == 0:
		c.Text = "There are no pairs"
	case d.Unprotected.All > 0 || d.Silent != "":
		c.Style = table.Warn
	}
	if d.Silent != "" {
		c.Text += ", " + d.SilentHosts
	}
	return c
}

// survives shows whether every pair would survive another failure. An unknown state is never shown as yes.
func survives(p *picture, d nowData) table.Cell {
	switch watched := len(p.which((*entry).Watched)); {
	case p.status != nil && p.status.GetLeader() == "":
		return table.Cell{Text: "no, nothing can fail over while the witness has no leader", Style: table.Bad}
	case !p.current():
		return table.Cell{Text: "unknown: the data is stale", Style: table.Bad}
	case d.Down.All > 0 && d.Unprotected.All == 0:
		return table.Cell{Text: "no, " + plural(d.Down.All, "pair is", "pairs are") + " down already", Style: table.Bad}
	case d.Unprotected.All > 0:
		c := table.Cell{Text: "no, " + plural(d.Unprotected.All, "pair", "pairs") + " would not", Style: table.Warn}
		if d.Down.All > 0 {
			c.Text, c.Style = c.Text+", and "+plural(d.Down.All, "is", "are")+" down already", table.Bad
		}
		return c
	case !p.quorum():
		return table.Cell{Text: "unknown: nothing can fail over without a quorum", Style: table.Bad}
	case watched > 0:
		return table.Cell{Text: "unknown for " + plural(watched, "pair", "pairs") + " that the witness only monitors"}
	}
	return table.Cell{Text: "yes", Style: table.Good}
}

// witnessNow shows whether the witness can lose a node; alone is as in [view.View.Status].
func witnessNow(p *picture, s *witnessv1.GetStatusResponse, alone bool) table.Cell {
	switch {
	case s == nil:
		return table.Cell{Text: "unknown: no node has reported the status of the witness", Style: table.Bad}
	case s.GetLeader() == "":
		return table.Cell{Text: "no leader is known: no failover is possible", Style: table.Bad}
	case alone, !p.current(), now().Sub(p.statusCame) > statusTimeout:
		return table.Cell{Text: "unknown: no recent update from the leader", Style: table.Bad}
	default:
		return view.Quorum(s)
	}
}
