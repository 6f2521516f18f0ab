package pair

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Sites names the sites in which the primary and the mirror should be. The zero value means wherever they are. The
// witness warns of a difference, but moves nothing: an exchange exposes the pair and changes its commit latency.
type Sites struct {
	Primary, Mirror string // without "site="
	// Declared is set if an operator has named them. Otherwise they are the sites that the pair has left, in any order.
	Declared bool
}

// String returns the form that [ParseSites] reads.
func (s Sites) String() string { return either(s.spansSites(), s.Primary+","+s.Mirror, s.Primary) }

// ParseSites reads "north,south", "north" for both members, or "" for the zero value.
func ParseSites(r *Record, text string) (Sites, *Refusal) {
	if text == "" {
		return Sites{}, nil
	}
	if s := r.Policy.Sites; s.Declared && text == s.String() { // a client sends back the policy that it has read
		return s, nil
	}
	const remedy = "name the primary's site and then the mirror's, as in north,south"
	names := strings.Split(text, ",")
	if len(names) > 2 {
		return Sites{}, refuse(ReasonBadSpec, remedy, "a primary and a mirror cannot be in %d sites", len(names))
	}
	for _, name := range names {
		if known := r.listSites(); !slices.Contains(known, name) {
			do := "known sites: " + cmp.Or(strings.Join(known, ", "), "none; set place.site in each agent's configuration")
			return Sites{}, refuse(ReasonBadSpec, do, "pair %s has no promotable host in site %.64q", r.Name, name)
		}
	}
	return Sites{Primary: names[0], Mirror: names[len(names)-1], Declared: true}, nil
}

func (s Sites) isKnown() bool            { return s.Primary != "" && s.Mirror != "" }
func (s Sites) spansSites() bool         { return s.isKnown() && s.Primary != s.Mirror }
func (s Sites) hasSite(name string) bool { return s.Primary == name || s.Mirror == name }

func (r *Record) siteName(h HostID) string { return strings.TrimPrefix(r.SiteOf(h), "site=") }

func (r *Record) currentSites() Sites {
	return Sites{Primary: r.siteName(r.Primary), Mirror: r.siteName(r.Mirror)}
}

// listSites returns the sorted sites that have a host which can be promoted.
func (r *Record) listSites() (names []string) {
	for _, m := range r.Hosts() {
		if c, _ := r.Replicas.Find(m.Host); c.Delay == 0 && r.siteName(m.Host) != "" {
			names = append(names, r.siteName(m.Host))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listReplicasIn returns the replicas in a site that are not delayed, spares first.
func (r *Record) listReplicasIn(site string) (hosts []HostID) {
	for _, spare := range [...]bool{true, false} {
		for _, c := range r.Replicas.All() {
			if c.Spare == spare && c.Delay == 0 && r.siteName(c.Host) == site {
				hosts = append(hosts, c.Host)
			}
		}
	}
	return hosts
}

// rememberSites records the sites that a command makes the pair leave, and forgets them when it is back. A pair that
// stops spanning sites always remembers them, because an operator's exchange may be a repair too.
func (r *Record) rememberSites(before *Record, body Body) {
	home := &r.Policy.Sites
	was := before.currentSites()
	is := r.currentSites()
	if home.Declared || is == was {
		return
	}
	_, relabeled := body.(Announce)
	_, exchanged := body.(ExchangeMirror)
	// A site switch spans both sites only on its way from one to the other.
	switching := exchanged && before.Procedure != nil && before.Procedure.Campaign != ""
	switch {
	case is == Sites{Primary: was.Mirror, Mirror: was.Primary}:
		if home.isKnown() && !home.spansSites() && is.isKnown() { // a single site goes with the primary's role
			*home = Sites{Primary: is.Primary, Mirror: is.Primary}
		}
	case home.spansSites():
		if is.spansSites() {
			*home = Sites{}
		}
	case switching && home.isKnown():
		if !is.spansSites() {
			*home = Sites{}
		}
	case is == *home && (before.Procedure != nil || !was.spansSites()):
		*home = Sites{}
	case relabeled || !was.isKnown():
	case was.spansSites() && !is.spansSites():
		*home = was
	case !home.isKnown() && (switching || r.Primary != before.Primary):
		*home = was
	}
}

// checkSites warns if the members are not in the sites of the policy.
func (r *Record) checkSites(findObstacle func(HostID) string) []Warning {
	want := r.Policy.Sites
	if !want.isKnown() || r.Stage != StageReady {
		return nil
	}
	is := r.currentSites()
	w := Warning{Code: "outside_sites", Host: r.Mirror}
	site := either(is.Primary == want.Mirror, want.Primary, want.Mirror)
	switch {
	case want.spansSites() && is.isKnown() && !is.spansSites():
		w.Code = "single_site"
		w.Text = fmt.Sprintf("%s and %s are both in site %s, but the pair should span %s and %s: "+
			"no synchronous standby would survive the loss of %[3]s", r.Primary, r.Mirror, is.Primary, want.Primary, want.Mirror)
	case (want.Declared || !want.spansSites()) && is.Primary != want.Primary,
		!is.spansSites() && !want.hasSite(is.Primary):
		w.Host = r.Primary
		w.Text = fmt.Sprintf("primary %s is not in the preferred site %s", r.Primary, want.Primary)
		site = want.Primary
	case want.Declared && is.Mirror != want.Mirror, want.spansSites() && !is.isKnown():
		w.Text = fmt.Sprintf("mirror %s should be in site %s", r.Mirror, site)
	default:
		return nil
	}
	w.Remedy = "to accept the present sites, run witnessctl pair set " + r.Name + " --sites auto"
	var obstacle string
	w.Command, obstacle = r.adviseMove(w.Host, site, findObstacle)
	if w.Command == "" {
		w.Remedy = obstacle + "; " + w.Remedy
	} else { // The command is shown right after the remedy.
		w.Remedy += "; or else return to site " + site
	}
	return []Warning{w}
}

// adviseMove returns the next command that moves a member's role to a site, or else what prevents that.
func (r *Record) adviseMove(member HostID, site string, findObstacle func(HostID) string) (command, obstacle string) {
	hosts := r.listReplicasIn(site)
	viaMirror := member == r.Primary && r.siteName(r.Mirror) == site
	if viaMirror {
		hosts = slices.Insert(hosts, 0, r.Mirror)
	}
	switch i := slices.IndexFunc(hosts, func(h HostID) bool { return findObstacle(h) == "" }); {
	case len(hosts) == 0:
		return "", "add a spare in site " + site
	case i < 0:
		return "", fmt.Sprintf("no host in site %s can take that role now: %s", site, findObstacle(hosts[0]))
	case member == r.Mirror, viaMirror && i > 0:
		return fmt.Sprintf("witnessctl pair replace-mirror %s --host %s", r.Name, hosts[i]), ""
	default:
		return fmt.Sprintf("witnessctl pair switchover %s --to %s", r.Name, hosts[i]), ""
	}
}

// findMoveObstacle returns why the mirror cannot become the primary now, or a replica the mirror; "" if it can.
func (w *Watch) findMoveObstacle(r Record, h HostID, now Instant) string {
	if w.lastKnown(r, h).Report.Drained {
		return fmt.Sprintf("%[1]s is drained (witnessctl host undrain %[1]s)", h)
	}
	var req AdminRequest = ExchangeRequest{Host: h}
	if h == r.Mirror {
		req = SwitchoverRequest{}
	}
	settled := *w
	settled.Pending = Pending{} // a request waits for that
	if bad := CheckRequest(r, settled, req, now); bad != nil {
		return bad.Detail
	}
	return ""
}
