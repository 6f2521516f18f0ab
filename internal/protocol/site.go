package protocol

import (
	"slices"
	"strings"
)

// Located is an API message that has a place, as KEY=VALUE labels.
type Located interface{ GetPlace() []string }

// SiteOf returns the name of a host's site, or "".
func SiteOf(host Located) string {
	for _, label := range host.GetPlace() {
		if site, ok := strings.CutPrefix(label, "site="); ok {
			return site
		}
	}
	return ""
}

// SharesSite reports whether a host is in the site of one of the others. All hosts without a site are in the same one.
func SharesSite[T Located](host T, others []T) bool {
	return slices.ContainsFunc(others, func(other T) bool { return SiteOf(other) == SiteOf(host) })
}
