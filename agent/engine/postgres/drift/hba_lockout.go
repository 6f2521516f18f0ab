//go:build linux

package drift

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The first rule of pg_hba.conf that matches a connection decides, so two files are compared by their effect. For each
// property of a connection, one sample stands for all values that every rule treats alike. Whatever only the server can
// resolve (groups, host names, patterns) is a value of its own, matched by itself and by "all".

// lockout is a kind of connection that the primary accepts and the mirror would not.
type lockout struct {
	connection []string  // type, database, user, address
	blocker    *authRule // the mirror's rule that decides; nil if none matches
}

func (l lockout) String() string {
	via := "from " + l.connection[3]
	switch l.connection[0] {
	case "local":
		via = "over the Unix socket"
	case "hostnossl":
		via += " without TLS"
	}
	return fmt.Sprintf("user %s to database %s %s", l.connection[2], l.connection[1], via)
}

// anyOther is the sample for names that no rule mentions.
const anyOther = "(any)"

// ruleProperty is one column of pg_hba.conf.
type ruleProperty struct {
	samples func(r *authRule) []string
	matches func(r *authRule, sample string) bool
}

func ruleProperties() []ruleProperty {
	return []ruleProperty{
		{connectionTypes, (*authRule).matchesType},
		{func(r *authRule) []string { return nameSamples(r.Databases) }, (*authRule).matchesDatabase},
		{func(r *authRule) []string { return nameSamples(r.Users) }, (*authRule).matchesUser},
		{addressSamples, (*authRule).matchesAddress},
	}
}

func connectionTypes(r *authRule) []string {
	if r.Type == "local" || r.Type == "hostgssenc" {
		return []string{r.Type}
	}
	return []string{"hostssl", "hostnossl"}
}

func (r *authRule) matchesType(sample string) bool {
	switch {
	case r.Type == "local" || sample == "local":
		return r.Type == sample
	case r.Type == "hostnogssenc":
		return sample != "hostgssenc"
	default:
		return r.Type == "host" || r.Type == sample || (r.Type == "hostnossl" && sample == "hostgssenc")
	}
}

func nameSamples(names []string) []string {
	if i := slices.Index(names, "all"); i >= 0 {
		return slices.Replace(slices.Clone(names), i, i+1, anyOther)
	}
	return names
}

func (r *authRule) matchesDatabase(name string) bool {
	return slices.Contains(r.Databases, name) || (name != "replication" && slices.Contains(r.Databases, "all"))
}

func (r *authRule) matchesUser(name string) bool {
	return slices.Contains(r.Users, name) || slices.Contains(r.Users, "all")
}

// addressSamples returns the first address of a rule's network and the first after it: what matches can change only
// at these.
func addressSamples(r *authRule) []string {
	if r.Address == "all" {
		return []string{"0.0.0.0", "::"}
	}
	network := r.prefix
	if !network.IsValid() {
		return []string{r.network()}
	}
	first := network.Masked().Addr()
	last := first.AsSlice()
	for bit := network.Bits(); bit < first.BitLen(); bit++ {
		last[bit/8] |= 0x80 >> (bit % 8)
	}
	end, _ := netip.AddrFromSlice(last)
	if !end.Next().IsValid() {
		return []string{first.String()}
	}
	return []string{first.String(), end.Next().String()}
}

func (r *authRule) matchesAddress(sample string) bool {
	if !r.prefix.IsValid() {
		return r.Address == "all" || r.network() == sample
	}
	if address, err := netip.ParseAddr(sample); err == nil {
		return r.prefix.Contains(address)
	}
	return r.prefix.Bits() == 0
}

// findLockouts returns one lockout for each rule of the mirror that causes any, and one for clients that match no rule.
func findLockouts(serves, follows Description) []lockout {
	want := clientRules(serves)
	have := clientRules(follows)
	// Equal rules become the same pointer, so that the search can skip whatever both hosts treat alike.
	at, _ := pairUp(len(want), len(have), sameRules(want, have, serves, follows))
	primary := make([]*authRule, len(want))
	mirror := make([]*authRule, len(have))
	origin := map[*authRule]*authRule{}
	for j := range have {
		mirror[j] = &have[j]
		origin[&have[j]] = &have[j]
	}
	for i, j := range at {
		primary[i] = &want[i]
		if j >= 0 {
			mirror[j] = &want[i]
			origin[&want[i]] = &have[j]
		}
	}
	var found []lockout
	searchConnections(nil, primary, mirror, func(connection []string, accepts, decides *authRule) {
		switch {
		case accepts.Method == reject, decides != nil && decides.admitsClientsOf(accepts, serves.MD5Passwords):
		case connection[0] == "hostssl" && serves.Settings["ssl"].Now == "off" && !serves.Settings["ssl"].ByAgent:
		case connection[0] == "local" && connection[2] == follows.Place.Super: // The agent's own login.
		case !slices.ContainsFunc(found, func(l lockout) bool { return l.blocker == origin[decides] }):
			found = append(found, lockout{connection: slices.Clone(connection), blocker: origin[decides]})
		}
	})
	return found
}

// searchConnections narrows both lists by one property after the other, and calls visit with each host's first matching
// rule for every sample connection that the hosts may treat differently. decides is nil if the mirror has no match.
func searchConnections(
	connection []string, primary, mirror []*authRule, visit func(connection []string, accepts, decides *authRule),
) {
	if len(primary) <= len(mirror) && slices.Equal(primary, mirror[:len(primary)]) {
		return
	}
	properties := ruleProperties()
	if len(connection) == len(properties) {
		var decides *authRule
		if len(mirror) > 0 {
			decides = mirror[0]
		}
		visit(connection, primary[0], decides)
		return
	}
	property := properties[len(connection)]
	seen := map[string]bool{}
	for _, r := range slices.Concat(primary, mirror) {
		for _, sample := range property.samples(r) {
			if seen[sample] {
				continue
			}
			seen[sample] = true
			other := func(r *authRule) bool { return !property.matches(r, sample) }
			searchConnections(append(slices.Clip(connection), sample), slices.DeleteFunc(slices.Clone(primary), other),
				slices.DeleteFunc(slices.Clone(mirror), other), visit)
		}
	}
}

// admitsClientsOf reports whether every client that passes another rule's authentication also passes this rule's.
func (r *authRule) admitsClientsOf(other *authRule, md5Passwords bool) bool {
	for _, option := range r.Options {
		if !slices.Contains(other.Options, option) {
			return false
		}
	}
	byPassword := func(method string) bool { return method == "md5" || method == "scram-sha-256" || method == "password" }
	switch {
	case r.Method == "trust":
		return true
	case r.Method == other.Method: // A client certificate is the only option that can be left out safely.
		return !slices.ContainsFunc(other.Options, func(option string) bool {
			return !slices.Contains(r.Options, option) && !strings.HasPrefix(option, "clientcert=")
		})
	default: // md5 and password also work with a SCRAM hash, but not the other way round.
		return byPassword(r.Method) && byPassword(other.Method) && (r.Method != "scram-sha-256" || !md5Passwords)
	}
}

// isShadowed reports whether a single earlier rule matches every connection that rules[i] does.
func isShadowed(rules []authRule, i int) bool {
	r := &rules[i]
	return slices.ContainsFunc(rules[:i], func(earlier authRule) bool {
		if slices.ContainsFunc(r.Users, func(name string) bool { return !earlier.matchesUser(name) }) ||
			slices.ContainsFunc(r.Databases, func(name string) bool { return !earlier.matchesDatabase(name) }) ||
			(earlier.prefix.IsValid() && r.prefix.IsValid() && !earlier.prefix.Overlaps(r.prefix)) {
			return false // The usual case, and much cheaper than the search.
		}
		covered := true
		searchConnections(nil, []*authRule{r}, []*authRule{&earlier}, func(_ []string, _, decides *authRule) {
			covered = covered && decides != nil
		})
		return covered
	})
}
