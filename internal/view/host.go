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

// Host summarizes one host across its pairs and its cluster.
type Host struct {
	Name               string
	Place              []string
	Primaries, Mirrors int
	Replicas           int
	// Silent is set if the agent's report is overdue for at least one pair, or for the cluster.
	Silent bool
	Heard  bool          // the current leader has received a report
	Age    time.Duration // of its newest report
	// Drained describes who drained the host and why. It is empty if the host is not drained.
	Drained string
	Cluster string // of which the host is a node; empty: none

	duplicate string // see duplicateNote
}

// Add includes a pair in the summary.
func (h *Host) Add(p *witnessv1.Pair) {
	switch {
	case FindReplica(p, h.Name) != nil:
		h.Replicas++
	case p.GetPrimary() == h.Name:
		h.Primaries++
	default:
		h.Mirrors++
	}
	h.Place = findMember(p, h.Name).GetPlace()
	for _, d := range p.GetDrained() {
		if d.GetHost() == h.Name {
			h.Drained = "drained" + drainedBy(d)
		}
	}
	state := findHost(p, h.Name)
	h.duplicate = cmp.Or(h.duplicate, duplicateNote(state))
	h.addReport(state.GetHeard(), state.GetFresh(), state.GetAge().AsDuration())
}

// AddCluster includes the host's cluster in the summary.
func (h *Host) AddCluster(c Cluster) {
	n := c.FindNode(h.Name)
	h.Cluster = c.GetName()
	if len(h.Place) == 0 {
		h.Place = n.GetReport().GetPlace()
	}
	if !c.Stale {
		h.addReport(n.GetReport() != nil, n.GetReporting(), n.GetAge().AsDuration())
	}
}

func (h *Host) addReport(heard, fresh bool, age time.Duration) {
	h.Silent = h.Silent || !fresh
	if heard && (!h.Heard || age < h.Age) {
		h.Heard = true
		h.Age = age
	}
}

// Silence describes how long an unreachable host has not reported, or returns "" for a reachable one.
func (h *Host) Silence() string {
	if !h.Silent {
		return ""
	}
	return notReportedFor(h.Heard, h.Age)
}

// overdueText is like Silence for one pair, and includes the host's name.
func overdueText(h *witnessv1.HostState, name string) string {
	return name + " " + notReportedFor(h.GetHeard(), h.GetAge().AsDuration())
}

func notReportedFor(heard bool, age time.Duration) string {
	if !heard {
		return "has not reported to this leader"
	}
	return "has not reported for " + Duration(age)
}

// UnreachableHosts lists the unreachable hosts, or returns "" if there are none.
func UnreachableHosts(hosts []*Host) string {
	var names []string
	for _, h := range hosts {
		if h.Silent {
			names = append(names, h.Name+" "+h.Silence())
		}
	}
	return joinLimited(names, maxListed)
}

// HostsOf returns the hosts of pairs and clusters, and the drained or unpaired hosts in more, sorted by name.
func HostsOf(pairs []*witnessv1.Pair, more *witnessv1.ListCampaignsResponse, clusters ...Cluster) []*Host {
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
		for _, replica := range p.GetReplicas() {
			of(ReplicaHost(replica)).Add(p)
		}
	}
	for _, c := range clusters {
		for _, host := range c.Hosts() {
			of(host).AddCluster(c)
		}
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

// Note returns the NOTE column of a host.
func (h *Host) Note() table.Cell {
	notes := slices.DeleteFunc([]string{h.duplicate, h.Silence(), h.Drained}, func(s string) bool { return s == "" })
	if h.Drained != "" && h.Primaries > 0 { // the mark is set before the primaries move
		notes = append(notes, "not safe to stop: it still runs a primary")
	}
	c := table.Cell{Text: strings.Join(notes, "; "), Style: table.Warn}
	switch {
	case h.Silent || h.duplicate != "":
		c.Style = table.Bad
	case h.Drained == "" && h.Cluster == "" && h.Primaries+h.Mirrors+h.Replicas == 0:
		return table.Cell{Text: "in no pair"}
	}
	return c
}

// HostList shows each host's roles, location and problems.
func (v View) HostList(hosts []*Host) string {
	if len(hosts) == 0 {
		return "no hosts: no agent is connected, and there are no pairs\n"
	}
	t := table.Table{Columns: []table.Column{
		{Title: "HOST", Min: 8, Good: maxNameWidth}, {Title: "PRIMARIES", Right: true}, {Title: "MIRRORS", Right: true},
		{Title: "PLACE", Drop: 1}, {Title: "NOTE", Min: 16, Wrap: true},
	}}
	for _, h := range hosts {
		t.Rows = append(t.Rows, []table.Cell{{Text: h.Name}, {Text: fmt.Sprint(h.Primaries)}, {Text: fmt.Sprint(h.Mirrors)},
			{Text: strings.Join(h.Place, " ")}, h.Note()})
	}
	const column = 3
	if slices.ContainsFunc(hosts, func(h *Host) bool { return h.Cluster != "" }) {
		t.Columns = slices.Insert(t.Columns, column, table.Column{Title: "CLUSTER", Min: 8, Good: maxNameWidth})
		for i, h := range hosts {
			t.Rows[i] = slices.Insert(t.Rows[i], column, table.Cell{Text: h.Cluster})
		}
	}
	if slices.ContainsFunc(hosts, func(h *Host) bool { return h.Replicas > 0 }) {
		t.Columns = slices.Insert(t.Columns, column, table.Column{Title: "REPLICAS", Right: true})
		for i, h := range hosts {
			t.Rows[i] = slices.Insert(t.Rows[i], column, table.Cell{Text: fmt.Sprint(h.Replicas)})
		}
	}
	return t.Render(v.Screen)
}
