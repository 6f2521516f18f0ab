package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Host is what pairs say of one of their hosts.
type Host struct {
	Name               string
	Place              []string
	Primaries, Mirrors int
	// Silent says that its agent is not heard for a pair of it: for longer than that pair's lease.
	Silent bool
	Heard  bool          // it ever was, by this leader
	Age    time.Duration // of its newest report
	// Drained is who has drained it, and why; empty: nobody has.
	Drained string

	duplicate string // see duplicateNote
}

// Add takes in what a pair says of the host.
func (h *Host) Add(p *witnessv1.Pair) {
	if p.GetPrimary() == h.Name {
		h.Primaries++
	} else {
		h.Mirrors++
	}
	h.Place = member(p, h.Name).GetPlace()
	for _, d := range p.GetDrained() {
		if d.GetHost() == h.Name {
			h.Drained = "drained" + drainedBy(d)
		}
	}
	said := host(p, h.Name)
	h.duplicate = cmp.Or(h.duplicate, duplicateNote(said))
	h.Silent = h.Silent || !said.GetFresh()
	if age := said.GetAge().AsDuration(); said.GetHeard() && (!h.Heard || age < h.Age) {
		h.Heard, h.Age = true, age
	}
}

// Silence says for how long nothing was heard of a silent host; empty: it is heard.
func (h *Host) Silence() string {
	if !h.Silent {
		return ""
	}
	return unheardFor(h.Heard, h.Age)
}

// silence is Silence with the host's name, for one pair.
func silence(h *witnessv1.HostState, name string) string {
	return name + " " + unheardFor(h.GetHeard(), h.GetAge().AsDuration())
}

func unheardFor(heard bool, age time.Duration) string {
	if !heard {
		return "has not been heard by this leader"
	}
	return "has not been heard for " + Duration(age)
}

// Silent names the hosts that are silent; empty: none is.
func Silent(hosts []*Host) string {
	var names []string
	for _, h := range hosts {
		if h.Silent {
			names = append(names, h.Name+" "+h.Silence())
		}
	}
	return few(names, manyAlike)
}

// HostsOf are the hosts of pairs, by name, and those in no pair of which a witness has said something.
func HostsOf(pairs []*witnessv1.Pair, more *witnessv1.ListCampaignsResponse) []*Host {
	all := map[string]*Host{}
	of := func(name string) *Host {
		if all[name] == nil {
			all[name] = &Host{Name: name}
		}
		return all[name]
	}
	for _, p := range pairs {
		of(p.GetPrimary()).Add(p)
		of(p.GetMirror()).Add(p)
	}
	for _, d := range more.GetDrained() {
		of(d.GetHost()).Drained = "drained" + drainedBy(d)
	}
	for _, name := range more.GetFree() {
		of(name)
	}
	list := make([]*Host, 0, len(all))
	for _, h := range all {
		list = append(list, h)
	}
	slices.SortFunc(list, func(a, b *Host) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// Note is what a person wants to know of a host beside its numbers.
func (h *Host) Note() table.Cell {
	notes := slices.DeleteFunc([]string{h.duplicate, h.Silence(), h.Drained}, func(s string) bool { return s == "" })
	c := table.Cell{Text: strings.Join(notes, "; "), Style: table.Warn}
	switch {
	case h.Silent || h.duplicate != "":
		c.Style = table.Bad
	case h.Drained == "" && h.Primaries+h.Mirrors == 0:
		return table.Cell{Text: "in no pair"}
	}
	return c
}

// HostList shows each host with what it has, whether it is heard, and whether it is drained.
func (v View) HostList(hosts []*Host) string {
	if len(hosts) == 0 {
		return "no hosts: no agent is there, and there are no pairs\n"
	}
	t := table.Table{Columns: []table.Column{
		{Title: "HOST", Min: 8, Good: whole}, {Title: "PRIMARIES", Right: true}, {Title: "MIRRORS", Right: true},
		{Title: "PLACE", Drop: 1}, {Title: "NOTE", Min: 16, Wrap: true},
	}}
	for _, h := range hosts {
		t.Rows = append(t.Rows, []table.Cell{{Text: h.Name}, {Text: fmt.Sprint(h.Primaries)}, {Text: fmt.Sprint(h.Mirrors)},
			{Text: strings.Join(h.Place, " ")}, h.Note()})
	}
	return t.Render(v.Screen)
}
