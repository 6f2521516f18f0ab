package binlog

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// GTID identifies a transaction by domain, originating server and sequence number. The agent and most sessions use
// domain 0. A client may use another domain to replicate a long ALTER in parallel.
type GTID struct {
	Domain, Server uint32
	Sequence       uint64
}

func (g GTID) String() string { return fmt.Sprintf("%d-%d-%d", g.Domain, g.Server, g.Sequence) }

// Position is the last GTID of each domain.
type Position map[uint32]GTID

// parseGTIDs parses a comma-separated GTID list.
func parseGTIDs(text string) ([]GTID, error) {
	var all []GTID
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
			n[i], err = strconv.ParseUint(fields[i], 10, bits)
			if err != nil {
				return nil, fmt.Errorf("invalid GTID %q: %w", part, err)
			}
		}
		all = append(all, GTID{Domain: uint32(n[0]), Server: uint32(n[1]), Sequence: n[2]})
	}
	return all, nil
}

// ParsePosition parses a GTID list and keeps the highest sequence number of each domain.
func ParsePosition(text string) (Position, error) {
	all, err := parseGTIDs(text)
	p := Position{}
	for _, g := range all {
		p.Advance(g)
	}
	return p, err
}

// Advance moves the position to g, unless it is already past g.
func (p Position) Advance(g GTID) {
	if g.Sequence >= p[g.Domain].Sequence {
		p[g.Domain] = g
	}
}

// Covers reports whether p is at or past other in every domain.
func (p Position) Covers(other Position) bool {
	for domain, g := range other {
		if p[domain].Sequence < g.Sequence {
			return false
		}
	}
	return true
}

// AheadOf returns the number of transactions by which p is ahead of other.
func (p Position) AheadOf(other Position) (n int64) {
	for domain, g := range p {
		n += max(0, int64(g.Sequence)-int64(other[domain].Sequence))
	}
	return n
}

func (p Position) String() string {
	texts := make([]string, 0, len(p))
	for _, domain := range slices.Sorted(maps.Keys(p)) {
		texts = append(texts, p[domain].String())
	}
	return strings.Join(texts, ",")
}

// ToEngine sums the domains into a single monotonic offset that agents can compare.
func (p Position) ToEngine() engine.Position {
	at := engine.Position{Timeline: uint64(p[0].Server)}
	for _, g := range p {
		at.Offset += g.Sequence
	}
	return at
}
