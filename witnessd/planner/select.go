package planner

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

const (
	maxSelectors   = 1000 // per request
	maxListedNames = 5    // names that a refusal lists
)

// Prefixes that select a machine by name. No configured place may use these keys.
const (
	HostPrefix = "host="
	NodePrefix = "node="
)

// SelectMachines resolves selectors such as site=north to a set of host=NAME and node=NAME. nodes holds each node's
// place by id. A selector without a match is refused, because a typo would otherwise yield a reassuring result.
func SelectMachines(
	selectors []string, all []leader.PairSnapshot, clusterHosts []pair.Member, nodes map[string][]string,
) (map[string]bool, *pair.Refusal) {
	if len(selectors) == 0 || len(selectors) > maxSelectors {
		return nil, apierr.BadRequest("specify hosts, nodes or places, such as host=db1, node=n1, site=north",
			"%d hosts, nodes or places were specified; 1 to %d are allowed", len(selectors), maxSelectors)
	}
	// By machine; machines by KEY=VALUE.
	places := map[string]pair.Place{}
	machines := map[string][]string{}
	add := func(name string, place []string) {
		if known, ok := places[name]; ok && (len(place) == 0 || known != pair.Place(name)) {
			return // a host of several pairs; a record lacks the place until the host has announced it
		}
		texts := append([]string{name}, place...)
		places[name] = pair.Place(strings.Join(texts, ","))
		for _, text := range texts {
			machines[text] = append(machines[text], name)
		}
	}
	for _, l := range all {
		for _, m := range l.Record.Hosts() {
			add(HostPrefix+string(m.Host), m.Place.Texts())
		}
	}
	for _, m := range clusterHosts {
		add(HostPrefix+string(m.Host), m.Place.Texts())
	}
	for id, place := range nodes {
		add(NodePrefix+id, place)
	}
	found := map[string]bool{}
	for _, where := range slices.Compact(slices.Sorted(slices.Values(selectors))) {
		rarest := slices.MinFunc(strings.Split(where, "/"),
			func(a, b string) int { return len(machines[a]) - len(machines[b]) })
		sites := map[string]bool{}
		some := false
		for _, name := range machines[rarest] {
			if p := places[name]; p.In(where) {
				found[name], some, sites[p.Site()] = true, true, true
			}
		}
		delete(sites, "")
		switch {
		case !some:
			return nil, unknownPlace(where, slices.Sorted(maps.Keys(machines)), nodes != nil)
		case where == rarest && len(sites) > 1:
			list := slices.Sorted(maps.Keys(sites))
			return nil, apierr.BadRequest("specify which: "+strings.Join(list[:min(len(list), maxListedNames)], "/"+where+", ")+
				"/"+where, "%s is ambiguous: it exists at %d sites", where, len(list))
		}
	}
	return found, nil
}

func isPlace(selector string) bool {
	return !strings.HasPrefix(selector, HostPrefix) && !strings.HasPrefix(selector, NodePrefix)
}

// SelectLost is SelectMachines for a prediction, where the only selector may also be campaign=ID: the machines of that
// drain, which can be too many to name.
func SelectLost(
	v admission.View, selectors []string, all []leader.PairSnapshot, clusterHosts []pair.Member, nodes map[string][]string,
) (map[string]bool, *pair.Refusal) {
	c, isDrain := findDrain(v, selectors)
	if !isDrain {
		return SelectMachines(selectors, all, clusterHosts, nodes)
	}
	found := map[string]bool{}
	if c.Place != "" {
		inPlace, bad := SelectMachines(c.Selectors(), all, clusterHosts, nodes)
		if found = inPlace; bad != nil {
			return nil, bad
		}
	}
	for _, host := range c.Hosts {
		found[HostPrefix+string(host)] = true
	}
	return found, nil
}

// SelectsPlace reports whether the selectors of [SelectLost] may also cover a machine whose place is unknown.
func SelectsPlace(v admission.View, selectors []string) bool {
	if c, isDrain := findDrain(v, selectors); isDrain {
		selectors = c.Selectors()
	}
	return slices.ContainsFunc(selectors, isPlace)
}

func findDrain(v admission.View, selectors []string) (campaign.Campaign, bool) {
	for _, c := range v.Campaigns {
		if c.Kind == campaign.Drain && slices.Equal(selectors, []string{"campaign=" + c.ID}) && v.Access.CoversCampaign(c) {
			return c, true
		}
	}
	return campaign.Campaign{}, false
}

// Selector selects the pairs whose names match a pattern.
type Selector struct {
	Patterns       []string
	RestartPending bool // only those with settings or updates that need a restart
}

func (s Selector) selectPairs(all []leader.PairSnapshot) (ids []pair.ID, _ *pair.Refusal) {
	for _, pattern := range s.Patterns {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, apierr.BadRequest("", "%q is not a valid pattern", limits.Truncate(pattern, limits.IDBytes))
		}
	}
	for i := range all {
		r := &all[i].Record
		matches := func(pattern string) bool {
			ok, _ := path.Match(pattern, r.Name)
			return ok
		}
		pending := func(m pair.Member) bool {
			report, _, _ := all[i].Watch.SeenOf(*r, m.Host, all[i].Now)
			return needsRestart(m, &report)
		}
		if slices.ContainsFunc(s.Patterns, matches) && (!s.RestartPending || slices.ContainsFunc(r.Hosts(), pending)) {
			ids = append(ids, r.ID)
		}
	}
	if len(ids) == 0 {
		return nil, apierr.BadRequest("see witnessctl pair list", "no pair matches")
	}
	return ids, nil
}

// needsRestart reports whether a host awaits a restart. An engine without shared settings says so only in a warning.
// SQL Server's does not count: its agent leaves a mirror's process running, so the step would fail the campaign.
func needsRestart(m pair.Member, report *pair.Report) bool {
	shown, _ := report.Shown.(*witnessv1.PairReport)
	isPending := func(w *witnessv1.Warning) bool { return w.GetCode() == "restart_pending" }
	return len(report.Shared.RestartPending) > 0 ||
		(!strings.HasPrefix(m.Engine, "sqlserver") && slices.ContainsFunc(shown.GetEngine().GetWarnings(), isPending))
}

// selectHosts resolves selectors to a sorted list of hosts.
func selectHosts(selectors []string, all []leader.PairSnapshot) (hosts []pair.HostID, _ *pair.Refusal) {
	found, bad := SelectMachines(selectors, all, nil, nil)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		hosts = append(hosts, pair.HostID(strings.TrimPrefix(name, HostPrefix)))
	}
	return hosts, bad
}

// unknownPlace refuses a selector without a match, and suggests known values of the same key.
func unknownPlace(where string, known []string, withNodes bool) *pair.Refusal {
	key, _, _ := strings.Cut(where, "=")
	known = slices.DeleteFunc(known, func(text string) bool { return !strings.HasPrefix(text, key+"=") })
	do := "use KEY=VALUE: host=db7, node=w2, or a place from the machines' configurations"
	if len(known) > 0 {
		do = "known values: " + strings.Join(known[:min(len(known), maxListedNames)], ", ")
	}
	if more := len(known) - maxListedNames; more > 0 {
		do += fmt.Sprintf(" and %d more", more)
	}
	where = limits.Truncate(limits.OneLine(where), limits.IDBytes)
	if !withNodes {
		return apierr.BadRequest(do, "no paired host matches %s; this command does not select witness nodes", where)
	}
	return apierr.BadRequest(do, "no paired host or node matches %s", where)
}
