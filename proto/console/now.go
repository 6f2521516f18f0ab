package console

import (
	"net/http"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/view"
	"github.com/witnessd/witnessd/proto/view/table"
)

// shownNow is how many pairs of one kind the first screen names; the others are a click away.
const shownNow = 12

// row is a pair in a list.
type row struct {
	Name, Word, Note, Since string
	Look                    string
	Primary, Mirror         hostName
}

// hostName is a host of a pair, and whether its agent is silent.
type hostName struct {
	Name   string
	Silent bool
}

func (c *Console) rows(list []*entry) []row {
	var rows []row
	for _, e := range list {
		rows = append(rows, row{
			Name: e.GetName(), Word: e.State.Word, Look: look(e.State.Style()),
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

// since is how long a pair has been as it is, if that is of interest and known.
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

// few are the first of a list, and how many there are.
type few struct {
	Rows []row
	All  int
	More string // the rest, as a path; empty: there is none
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
	All                       int
	Down, Unprotected, Warned few
	Witness                   table.Cell
	Incidents                 []incidentRow
	Silent                    string // which hosts are, and for how long; empty: none is
	SilentHosts               string // how many
}

// now answers: is anything down, what would not survive the next fault, and may the witness lose a node?
func (c *Console) now(r *http.Request) (page, error) {
	p := c.look(r.Context())
	d := nowData{
		Known: p.asOf != nil, All: len(p.pairs), Witness: witnessNow(p.status),
		Down:        c.few(p.which((*entry).Down), "/pairs?q=is%3Ddown"),
		Unprotected: c.few(p.which((*entry).Unprotected), "/pairs?q=is%3Dunprotected"),
		Warned:      c.few(p.which((*entry).Warned), "/pairs?q=is%3Dwarned"),
		Incidents:   c.newest(p, p.asOf.GetAt().AsTime().Add(-24*time.Hour), shownNow),
	}
	silent := slices.DeleteFunc(machines(p.pairs), func(m *machine) bool { return !m.Silent })
	hosts := make([]*view.Host, len(silent))
	for i, m := range silent {
		hosts[i] = &m.Host
	}
	d.Silent, d.SilentHosts = view.Silent(hosts), plural(len(hosts), "host is silent", "hosts are silent")
	return page{Template: "now", Title: "Now", Data: d}, nil
}

func witnessNow(s *witnessv1.GetStatusResponse) table.Cell {
	switch {
	case s == nil:
		return table.Cell{Text: "how the witness itself is, is not known yet", Style: table.Warn}
	case s.GetLeader() == "":
		return table.Cell{Text: "no leader is known: nothing can be decided", Style: table.Bad}
	default:
		return view.Quorum(s)
	}
}
