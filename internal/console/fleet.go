package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// tile is one count at the top of the overview.
type tile struct {
	Name, Value, About, Path string
	Style                    table.Style
}

// countFleet counts the pairs by state, the clusters and the witness's nodes.
func countFleet(p *snapshot, clusters clusterOverview) (tiles []tile) {
	counts := map[health]int{}
	for _, e := range p.pairs {
		counts[e.health]++
	}
	add := func(h health, name, about string) {
		t := tile{name, formatCount(counts[h]), about, pairsPath("is=" + h.String()), h.Style()}
		if !p.isCurrent() {
			t.Value = "?"
			t.Path = "/pairs"
			t.Style = table.Faint
		} else if counts[h] == 0 {
			t.Style = table.Faint
		}
		tiles = append(tiles, t)
	}
	if len(p.pairs) > 0 || clusters.All == 0 {
		add(healthGood, "Healthy", "of "+plural(len(p.pairs), "pair", "pairs"))
		add(healthWarned, "With warnings", "would still fail over")
		add(healthUnprotected, "Unprotected", "cannot lose a host")
		add(healthDown, "Down", "no working primary")
	}
	if counts[healthWatched] > 0 {
		add(healthWatched, "Watched", "only monitored")
	}
	if clusters.All > 0 {
		t := tile{"Clusters ready", "?", "of " + plural(clusters.All, "cluster", "clusters"), "/clusters", table.Faint}
		if p.knowsClusters() {
			t.Value = formatCount(clusters.All - clusters.Unprotected)
			t.Style = clusters.Survives.Style
		}
		if clusters.Down > 0 {
			t.Style = table.Bad
		}
		tiles = append(tiles, t)
	}
	nodes := tile{"Witness nodes", "?", "no known quorum", "/witness", table.Bad}
	if v := view.Voters(p.status); p.isTrusted() {
		nodes.Value = formatCount(v.Active)
		nodes.Style = view.Quorum(p.status).Style
		nodes.About = "of " + formatCount(v.Total) + ", leader " + p.status.GetLeader()
	} else if p.knowsNodes() && p.lacksLeader() {
		up := 0
		for _, n := range p.status.GetNodes() {
			if n.GetVoter() && n.GetReachable() {
				up++
			}
		}
		nodes.Value, nodes.About = formatCount(up), "of "+formatCount(v.Total)+" reachable, "+formatCount(v.Needed)+" needed"
	}
	return append(tiles, nodes)
}

// Limits on the map, which shows the worst sites and hosts first.
const (
	mapSites      = 12
	mapNamedHosts = 9  // in each site
	mapSmallHosts = 96 // in each site, drawn as squares
)

// siteMap shows the hosts and the witness's nodes by site.
type siteMap struct {
	Sites    []*site
	More     int    // sites that are not shown
	Sessions string // what the nodes know of the hosts without a leader
}

// HasSites reports whether any host or node has a site label.
func (m siteMap) HasSites() bool {
	return slices.ContainsFunc(m.Sites, func(s *site) bool { return s.Name != "" })
}

type site struct {
	Name, Path           string
	All, Primaries, More int // More counts the hosts that are not shown
	Named, Small         []mapHost
	Nodes                []nodeChip
	worst                health
}

type mapHost struct {
	Name, About string
	Style       table.Style
	Unreachable bool
}

func drawSiteMap(p *snapshot, hosts []*hostSummary) siteMap {
	sites := map[string]*site{}
	findSite := func(l protocol.Located) *site {
		name := protocol.SiteOf(l)
		if sites[name] == nil {
			sites[name] = &site{Name: name, Path: "/hosts"}
			if name != "" {
				sites[name].Path += "?q=" + url.QueryEscape("site="+name)
			}
		}
		return sites[name]
	}
	worstFirst := func(a, b *hostSummary) int { return cmp.Compare(b.health, a.health) }
	for _, m := range slices.SortedStableFunc(slices.Values(hosts), worstFirst) {
		findSite(m).addHost(m)
	}
	for _, n := range p.status.GetNodes() {
		s := findSite(n)
		s.Nodes = append(s.Nodes, drawNode(p, n))
	}
	list := slices.SortedFunc(maps.Values(sites), func(a, b *site) int {
		return cmp.Or(cmp.Compare(b.worst, a.worst), cmp.Compare(a.Name, b.Name))
	})
	shown := list[:min(len(list), mapSites)]
	slices.SortFunc(shown, func(a, b *site) int { return cmp.Compare(a.Name, b.Name) }) // a site keeps its position
	return siteMap{shown, len(list) - len(shown), countSessions(p)}
}

// countSessions tells how many agents are connected to each reachable node, or returns "" while there is a leader. The
// status has only the counts, and a connected agent proves nothing about its database.
func countSessions(p *snapshot) string {
	if !p.knowsNodes() || !p.lacksLeader() {
		return ""
	}
	var counts []string
	for _, n := range p.status.GetNodes() {
		if n.GetReachable() {
			counts = append(counts, plural(int(n.GetSessions()), "agent is", "agents are")+" connected to "+n.GetId())
		}
	}
	return strings.Join(counts, ", ")
}

func (s *site) addHost(m *hostSummary) {
	s.All = s.All + 1
	s.Primaries = s.Primaries + m.Primaries
	s.worst = max(s.worst, m.health)
	switch {
	case len(s.Named) < mapNamedHosts:
		s.Named = append(s.Named, drawHost(m))
	case len(s.Small) < mapSmallHosts:
		s.Small = append(s.Small, drawHost(m))
	default:
		s.More++
	}
}

// drawHost reserves red for an unreachable host, so that it stands out from the survivors of its pairs.
func drawHost(m *hostSummary) mapHost {
	if m.Silent {
		return mapHost{m.Name, m.describeBriefly(), table.Bad, true}
	}
	return mapHost{m.Name, m.describeBriefly(), min(m.health, healthUnprotected).Style(), false}
}

// describeBriefly gives the reason for a host's color, or else its main role.
func (m *hostSummary) describeBriefly() string {
	switch {
	case m.health == healthUnknown:
		return "unknown"
	case m.Silent:
		return "unreachable"
	case m.Down > 0:
		return "up, " + plural(m.Down, "pair", "pairs") + " down"
	case m.health == healthDown:
		return "up, cluster down"
	case m.Drained != "":
		return m.DrainState()
	case m.health == healthUnprotected:
		return "unprotected"
	case m.health == healthWarned:
		return "warning"
	case m.Primaries > 0:
		return plural(m.Primaries, "primary", "primaries")
	case m.Mirrors > 0:
		return plural(m.Mirrors, "mirror", "mirrors")
	case m.Replicas > 0:
		return plural(m.Replicas, "replica", "replicas")
	default:
		return "cluster node"
	}
}
