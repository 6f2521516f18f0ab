package pgconf

import (
	"bytes"
	"net"
	"slices"
	"strings"
)

// HBARule is one line of pg_hba.conf as PostgreSQL has read it.
type HBARule struct {
	Kind             string // local, host, hostssl, ...
	Databases, Users []string
	Address, Mask    string
	Method           string
}

// Admits reports whether the first matching rule accepts a role from an address. unsure means that an earlier rule may
// match by something that only the server can resolve (host names, groups, samenet).
func Admits(rules []HBARule, database, user string, from net.IP) (admitted, unsure bool) {
	for _, r := range rules {
		if r.Kind == "local" || (!slices.Contains(r.Databases, database) && (database == "replication" ||
			!slices.Contains(r.Databases, "all"))) {
			continue
		}
		if !slices.Contains(r.Users, user) && !slices.Contains(r.Users, "all") {
			unsure = unsure || slices.ContainsFunc(r.Users, func(u string) bool { return strings.HasPrefix(u, "+") })
			continue
		}
		match, known := r.covers(from)
		switch {
		case !known:
			unsure = true
		case match:
			return r.Method != "reject", unsure
		}
	}
	return false, unsure
}

// covers reports whether the rule is for connections from an address; known is false if only the server can tell.
func (r HBARule) covers(from net.IP) (match, known bool) {
	if r.Address == "all" {
		return true, true
	}
	ip := net.ParseIP(r.Address)
	if ip == nil {
		return false, false
	}
	mask := net.ParseIP(r.Mask)
	if four := ip.To4(); four != nil && from.To4() != nil && mask.To4() != nil {
		network := net.IPNet{IP: four, Mask: net.IPMask(mask.To4())}
		return network.Contains(from), true
	}
	if ip.To4() == nil && from.To4() == nil && mask != nil {
		network := net.IPNet{IP: ip, Mask: net.IPMask(mask.To16())}
		return network.Contains(from), true
	}
	return false, true
}

// HBAFields splits a line of pg_hba.conf into fields, without its comment. Quotes and the commas of lists stay.
func HBAFields(line string) []string {
	var fields []string
	var field []byte
	quoted := false
	for _, b := range []byte(strings.TrimRight(line, "\r\n")) {
		if b == '#' && !quoted {
			break
		}
		quoted = quoted != (b == '"')
		switch {
		case quoted || (b != ' ' && b != '\t'):
			field = append(field, b)
		case len(field) > 0 && field[len(field)-1] != ',':
			fields = append(fields, string(field))
			field = nil
		}
	}
	if len(field) > 0 {
		fields = append(fields, string(field))
	}
	return fields
}

// Shared rules are marked and appended to pg_hba.conf. The first match decides, so a host's own rules take precedence,
// and a shared rule cannot lock out a client or the agent.

// SharedMark ends each line of pg_hba.conf that was set for both hosts.
const SharedMark = "# witness: for both hosts, by witnessctl pair configure"

// HostMark and a host's name end each line of pg_hba.conf that lets a host of a pair with replicas in.
const HostMark = "# witness-agent: while the pair includes "

// Includes reports whether r certainly matches every connection that other matches.
func (r HBARule) Includes(other HBARule) bool {
	all := func(mine, theirs []string) bool {
		return slices.Contains(mine, "all") ||
			!slices.ContainsFunc(theirs, func(name string) bool { return !slices.Contains(mine, name) })
	}
	if (r.Kind != "host" && r.Kind != other.Kind) || !all(r.Databases, other.Databases) || !all(r.Users, other.Users) {
		return false
	}
	if r.Address == "all" || (r.Address == other.Address && r.Mask == other.Mask) {
		return true
	}
	ip := net.ParseIP(other.Address)
	mask := net.ParseIP(other.Mask)
	mine := net.ParseIP(r.Mask)
	if ip == nil || mask == nil || mine == nil {
		return false
	}
	fits, known := r.covers(ip)
	return fits && known && bytes.Compare(mine, mask) <= 0
}
