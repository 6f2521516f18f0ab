package pair

import (
	"cmp"
	"fmt"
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
		if name == "" || r.findHostIn(name) == "" {
			return Sites{}, refuse(ReasonBadSpec, remedy, "pair %s has no promotable host in site %.64q", r.Name, name)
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

// findHostIn returns a member in a site, else what findReplicaIn does.
func (r *Record) findHostIn(site string) HostID {
	for _, m := range r.Members {
		if r.siteName(m.Host) == site {
			return m.Host
		}
	}
	return r.findReplicaIn(site)
}

// findReplicaIn returns a spare in a site, else another replica there that is not delayed, else "".
func (r *Record) findReplicaIn(site string) (found HostID) {
	for _, c := range r.Replicas.All() {
		switch {
		case r.siteName(c.Host) != site || c.Delay > 0:
		case c.Spare:
			return c.Host
		default:
			found = cmp.Or(found, c.Host)
		}
	}
	return found
}

// rememberSites records the sites that a command makes the pair leave, and forgets them when it is back. A pair that
// stops spanning sites remembers them whoever has asked, because an operator's exchange may be a repair too.
func (r *Record) rememberSites(before *Record, body Body) {
	home, was, is := &r.Policy.Sites, before.currentSites(), r.currentSites()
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
func (r *Record) checkSites() []Warning {
	want := r.Policy.Sites
	if !want.isKnown() || r.Stage != StageReady {
		return nil
	}
	is := r.currentSites()
	w := Warning{Code: "outside_sites", Host: r.Mirror}
	mirrorSite := either(is.Primary == want.Mirror, want.Primary, want.Mirror)
	move, target := "replace-mirror "+r.Name+" --host ", r.findReplicaIn(mirrorSite)
	switch {
	case want.spansSites() && is.isKnown() && !is.spansSites():
		w.Code, w.Text = "single_site", fmt.Sprintf("%s and %s are both in site %s, but the pair should span %s and %s: "+
			"no synchronous standby would survive the loss of %[3]s", r.Primary, r.Mirror, is.Primary, want.Primary, want.Mirror)
	case (want.Declared || !want.spansSites()) && is.Primary != want.Primary,
		!is.spansSites() && !want.hasSite(is.Primary):
		w.Host, w.Text = r.Primary, fmt.Sprintf("primary %s is not in the preferred site %s", r.Primary, want.Primary)
		move, target = "switchover "+r.Name+" --to ", r.findHostIn(want.Primary)
	case want.Declared && is.Mirror != want.Mirror, want.spansSites() && !is.isKnown():
		w.Text = fmt.Sprintf("mirror %s should be in site %s", r.Mirror, mirrorSite)
	default:
		return nil
	}
	w.Remedy = "if that is intended, run witnessctl pair set " + r.Name + " --sites auto"
	if target == "" {
		w.Remedy += "; otherwise add a spare in the missing site"
	} else {
		w.Command = "witnessctl pair " + move + string(target)
	}
	return []Warning{w}
}
