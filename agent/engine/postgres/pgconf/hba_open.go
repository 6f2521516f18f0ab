package pgconf

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// IsOpen reports whether the rule accepts a client without a secret.
func (r HBARule) IsOpen() bool { return r.Method == "trust" || r.Method == "ident" }

// IsByName reports whether the rule's address is a host name or a domain.
func (r HBARule) IsByName() bool {
	return net.ParseIP(r.Address) == nil && !slices.Contains([]string{"all", "samehost", "samenet"}, r.Address)
}

// Access is what decides a login over TCP.
type Access struct {
	Rules   []HBARule  // in the order of pg_hba.conf, without those of type local
	Subnets []net.Addr // of this host's interfaces, for samenet
}

// MatchingTest returns [engine.OpenLogin.MayMatch] for the open rule at an index.
func (a Access) MatchingTest(index int) func(source engine.Source) bool {
	rule := a.Rules[index]
	return func(source engine.Source) bool {
		isShadowedBy := func(earlier HBARule) bool {
			isCertain := source.Resolved || !earlier.IsByName()
			return isCertain && earlier.includesLogins(rule) && a.mayMatchSource(earlier, source)
		}
		return a.mayMatchSource(rule, source) && !slices.ContainsFunc(a.Rules[:index], isShadowedBy)
	}
}

// LendingTest returns [engine.OpenLogin.IsLent] for the open rule at an index.
func (a Access) LendingTest(index int) func(source engine.Source, client netip.Addr) bool {
	mayMatch := a.MatchingTest(index)
	return func(source engine.Source, client netip.Addr) bool {
		return mayMatch(source) && !a.trustsClient(a.Rules[index], source, client)
	}
}

// trustsClient reports whether the client has the logins of rule at its own address too. An ident rule does not count,
// because behind the gate the ident server would name the agent's user.
func (a Access) trustsClient(rule HBARule, source engine.Source, client netip.Addr) bool {
	for _, r := range a.Rules {
		if !a.matchesClient(r, client) {
			continue
		}
		if r.Method == "trust" {
			if r.includesLogins(rule) {
				return true
			}
			continue
		}
		restrictsOnlyClient := r.Method == "ident" || !a.mayMatchSource(r, source)
		if r.includesLogins(rule) || (restrictsOnlyClient && r.mayShareLogins(rule)) {
			return false
		}
	}
	return false
}

// mayMatchSource reports whether a rule may be for connections from an address of this host.
func (a Access) mayMatchSource(r HBARule, source engine.Source) bool {
	if r.IsByName() {
		pattern := strings.ToLower(r.Address)
		return source.MayBeNamed(func(name string) bool {
			return name == pattern || (strings.HasPrefix(pattern, ".") && strings.HasSuffix(name, pattern))
		})
	}
	match, known := r.covers(source.Address.AsSlice())
	return match || !known // samehost and samenet
}

// matchesClient reports whether a rule is certainly for connections from an address of another machine.
func (a Access) matchesClient(r HBARule, client netip.Addr) bool {
	if r.Address == "samenet" {
		return slices.ContainsFunc(a.Subnets, func(address net.Addr) bool {
			subnet, ok := address.(*net.IPNet)
			return ok && subnet.Contains(client.AsSlice())
		})
	}
	match, _ := r.covers(client.AsSlice())
	return match
}

// includesLogins reports whether r is for every connection type, database and user of other, whatever the address.
func (r HBARule) includesLogins(other HBARule) bool {
	// The keyword all does not include physical replication.
	if slices.Contains(other.Databases, "replication") && !slices.Contains(r.Databases, "replication") {
		return false
	}
	r.Address = "all"
	return r.Includes(other)
}

// mayShareLogins reports whether some database and user may match both rules.
func (r HBARule) mayShareLogins(other HBARule) bool {
	return mayShareName(r.Databases, other.Databases) && mayShareName(r.Users, other.Users)
}

func mayShareName(ours, theirs []string) bool {
	isWildcard := func(name string) bool {
		isKeyword := slices.Contains([]string{"all", "sameuser", "samerole", "samegroup"}, name)
		return isKeyword || strings.HasPrefix(name, "+") || strings.HasPrefix(name, "/")
	}
	isShared := func(name string) bool { return slices.Contains(theirs, name) }
	return slices.ContainsFunc(ours, isShared) || slices.ContainsFunc(slices.Concat(ours, theirs), isWildcard)
}
