package mariadb

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// gtid identifies a transaction by domain, originating server and sequence number. The agent and most sessions use
// domain 0. A client may use another domain to replicate a long ALTER in parallel.
type gtid struct {
	domain, server uint32
	number         uint64
}

func (g gtid) String() string { return fmt.Sprintf("%d-%d-%d", g.domain, g.server, g.number) }

// position is the last GTID of each domain.
type position map[uint32]gtid

// parseGTIDs parses a comma-separated GTID list.
func parseGTIDs(text string) ([]gtid, error) {
	var all []gtid
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		fields := strings.Split(part, "-")
		if len(fields) != 3 {
			return nil, fmt.Errorf("invalid GTID %q", part)
		}
		var n [3]uint64
		for i, bits := range []int{32, 32, 64} {
			var err error
			if n[i], err = strconv.ParseUint(fields[i], 10, bits); err != nil {
				return nil, fmt.Errorf("invalid GTID %q: %w", part, err)
			}
		}
		all = append(all, gtid{domain: uint32(n[0]), server: uint32(n[1]), number: n[2]})
	}
	return all, nil
}

// parsePosition parses a GTID list and keeps the highest sequence number of each domain.
func parsePosition(text string) (position, error) {
	all, err := parseGTIDs(text)
	p := position{}
	for _, g := range all {
		p.pass(g)
	}
	return p, err
}

// pass moves the position to g, unless it is already past g.
func (p position) pass(g gtid) {
	if g.number >= p[g.domain].number {
		p[g.domain] = g
	}
}

// covers reports whether p is at or past other in every domain.
func (p position) covers(other position) bool {
	for domain, g := range other {
		if p[domain].number < g.number {
			return false
		}
	}
	return true
}

// beyond returns the number of transactions by which p is ahead of other.
func (p position) beyond(other position) (n int64) {
	for domain, g := range p {
		n += max(0, int64(g.number)-int64(other[domain].number))
	}
	return n
}

func (p position) String() string {
	texts := make([]string, 0, len(p))
	for _, domain := range slices.Sorted(maps.Keys(p)) {
		texts = append(texts, p[domain].String())
	}
	return strings.Join(texts, ",")
}

// shown sums the domains into a single monotonic offset that agents can compare.
func (p position) shown() engine.Position {
	at := engine.Position{Timeline: uint64(p[0].server)}
	for _, g := range p {
		at.Offset += g.number
	}
	return at
}

// source is a server, in one domain.
type source struct{ domain, server uint32 }

// history is the last sequence number of each source in a binlog, as in gtid_binlog_state.
type history map[source]uint64

func parseHistory(text string) (history, error) {
	all, err := parseGTIDs(text)
	found := history{}
	for _, g := range all {
		from := source{g.domain, g.server}
		found[from] = max(found[from], g.number)
	}
	return found, err
}

// has reports whether the binlog contains g.
func (h history) has(g gtid) bool { return h[source{g.domain, g.server}] >= g.number }

// hasAll reports whether the binlog contains every transaction up to p.
func (h history) hasAll(p position) bool {
	for _, g := range p {
		if !h.has(g) {
			return false
		}
	}
	return true
}
