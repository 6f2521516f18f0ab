package pair

import (
	"slices"
	"strings"
)

// Place is a machine's location: sorted KEY=VALUE topology labels, separated by commas. No failover decision
// depends on it.
type Place string

// IsSite reports whether a label names a site. A site is the largest failure domain, and the only key with a
// predefined meaning.
func IsSite(text string) bool { return strings.HasPrefix(text, "site=") }

// Texts returns the KEY=VALUE labels.
func (p Place) Texts() []string {
	if p == "" {
		return nil
	}
	return strings.Split(string(p), ",")
}

// In reports whether the place has all labels in where, which lists KEY=VALUE labels separated by "/".
func (p Place) In(where string) bool {
	texts := p.Texts()
	for part := range strings.SplitSeq(where, "/") {
		if !slices.Contains(texts, part) {
			return false
		}
	}
	return true
}

// Shares reports whether two machines are both in the failure domain that the label names. Racks with the same
// name at different sites are different racks.
func (p Place) Shares(q Place, text string) bool {
	mayShareSite := p.Site() == q.Site() || p.Site() == "" || q.Site() == ""
	return p.In(text) && q.In(text) && mayShareSite
}

// Site returns the site label as KEY=VALUE, or "" if there is none.
func (p Place) Site() string {
	texts := p.Texts()
	if i := slices.IndexFunc(texts, IsSite); i >= 0 {
		return texts[i]
	}
	return ""
}

// SharedPlaces returns the failure domains that contain both hosts. It omits the site, because sharing a site is
// normal.
func (r Record) SharedPlaces() []string {
	p := r.Members[0].Place
	q := r.Members[1].Place
	return slices.DeleteFunc(p.Texts(), func(text string) bool { return IsSite(text) || !p.Shares(q, text) })
}
