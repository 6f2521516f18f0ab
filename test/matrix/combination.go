package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fleet"
)

// state is a PostgreSQL configuration or an earlier incident. In any combination of states, a pair that reports
// ready must fail over.
type state struct {
	flag string // name on the command line; may include a setting's value
	when when
	// kind groups mutually exclusive states; empty: the flag.
	kind string
	// names is a regular expression for the not-ready reasons that this state justifies. Empty: the state is
	// harmless.
	names string
	// stops marks a state that blocks writes by design. The pair must still report it.
	stops bool
	// clones is the number of full copies that the state legitimately causes.
	clones int

	made  func(*fleet.Setup)                                       // before there is an agent
	apply func(ctx context.Context, d *draw, at *fleet.Host) error // later
}

// when is the phase in which a state is applied.
type when int

const (
	made  when = iota // when the database is created
	files             // written to a host's configuration, where it waits for a start of the server
	past              // incidents since then
	now               // while the primary is lost
)

// placed is a state at one of the hosts: 0 is the one that the pair began with as its primary.
type placed struct {
	state state
	at    int
}

func (p placed) String() string { return fmt.Sprintf("%s@%s", p.state.flag, string(rune('a'+p.at))) }

// combination lists the states of one pair in the order in which they are applied.
type combination []placed

func (c combination) String() string {
	var list []string
	for _, p := range c {
		list = append(list, p.String())
	}
	return strings.Join(list, ",")
}

// drawCombination draws a combination: a configuration state, a past incident, and often more.
func drawCombination(seed uint64, from []state) combination {
	random := rand.New(rand.NewPCG(seed, 1))
	var c combination
	add := func(w when, many int) {
		for range many {
			free := slices.DeleteFunc(slices.Clone(from), func(s state) bool {
				return s.when != w || c.hasGroup(s.exclusionGroup())
			})
			if len(free) > 0 {
				c = append(c, placed{state: free[random.IntN(len(free))], at: random.IntN(2)})
			}
		}
	}
	add(made, random.IntN(3))
	add(files, 1+random.IntN(3))
	add(past, 1+random.IntN(2))
	add(now, random.IntN(3))
	return c
}

func (s state) exclusionGroup() string {
	if s.kind != "" {
		return s.kind
	}
	return s.flag
}

func (c combination) hasGroup(kind string) bool {
	return slices.ContainsFunc(c, func(p placed) bool { return p.state.exclusionGroup() == kind })
}

// known lists combinations that have caused incidents with other failover systems.
var known = []struct{ name, states string }{
	{"switchover with a leftover recovery target on the primary",
		"target-time-promote@a,switchover@a"},
	{"the same, and the host is lost", "target-time-pause@b,mirror-rebooted@a"},
	{"a tried backup's timeline is in the archive, and the mirror is rebooted",
		"archive-foreign-timeline@a,mirror-rebooted@a"},
	{"switchover while archiving hangs", "archive-hangs@a,switchover@a"},
	{"the mirror is recloned from a primary that requires huge pages", "huge-pages@a,mirror-wiped@a"},
	{"logins are hardened on both hosts, and the agents restarted", "login-hardened@a,login-hardened@b"},
	{"switchover after a setting was raised on one host only",
		"max_connections=300@b,mirror-rebooted@a,switchover@a"},
	{"commits wait for replay, which stands still", "remote-apply@a,replay-paused@a"},
	{"a report runs on the mirror, and its table is altered", "reader@a"},
	{"the primary's name has a dead address, and the mirror is rebooted", "two-addresses@a,mirror-rebooted@a"},
}

// parseCombination reads a combination as String prints it.
func parseCombination(text string, from []state) (combination, error) {
	var c combination
	for part := range strings.SplitSeq(text, ",") {
		flag, at, _ := strings.Cut(part, "@")
		n := slices.IndexFunc(from, func(s state) bool { return s.flag == flag })
		if n < 0 || at != "a" && at != "b" {
			return nil, fmt.Errorf("%q is not a state with @a or @b; there are: %s", part, joinFlags(from))
		}
		c = append(c, placed{state: from[n], at: int(at[0] - 'a')})
	}
	slices.SortStableFunc(c, func(a, b placed) int { return int(a.state.when - b.state.when) })
	return c, nil
}

func joinFlags(from []state) string {
	var list []string
	for _, s := range from {
		list = append(list, s.flag)
	}
	return strings.Join(list, " ")
}

// buildSetup returns the initial setup of the pair's database.
func (c combination) buildSetup() fleet.Setup {
	m := fleet.Setup{Settings: map[string]string{"log_replication_commands": "on"}}
	for _, p := range c {
		if p.state.made != nil {
			p.state.made(&m)
		}
	}
	return m
}

// expectedClones returns the number of full copies allowed, including the initial one. An adopted server may have
// neither checksums nor wal_log_hints, so after a demotion it is cloned instead of rewound.
func (c combination) expectedClones() int {
	n, adopted, replaced := 1, false, false
	for _, p := range c {
		n += p.state.clones
		adopted = adopted || p.state.flag == "adopted"
		replaced = replaced || slices.Contains([]string{"primary-crashed", "primary-lost", "switchover"}, p.state.flag)
	}
	if adopted && replaced {
		n++
	}
	return n
}

// mayStop reports whether any state blocks writes by design.
func (c combination) mayStop() bool {
	return slices.ContainsFunc(c, func(p placed) bool { return p.state.stops })
}

// explainsReasons reports whether the text names a state that may prevent a failover.
func (c combination) explainsReasons(words string) bool {
	return slices.ContainsFunc(c, func(p placed) bool {
		return p.state.names != "" && regexp.MustCompile("(?i)"+p.state.names).MatchString(words)
	})
}
