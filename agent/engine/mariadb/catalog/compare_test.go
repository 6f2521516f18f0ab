package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func TestComparison(t *testing.T) {
	var (
		absent   = Object{}
		locked   = Object{Busy: true}
		good     = Object{Definition: "d", Columns: "c"}
		reworded = Object{Definition: "other", Columns: "c"}
		narrower = Object{Definition: "other", Columns: "other"}
		broken   = Object{Error: "corrupt"}
		rowless  = Object{Definition: "d", Columns: "c", Error: "discarded"}
	)
	always := func(o Object) func(int) Object { return func(int) Object { return o } }
	until := func(round int, first, then Object) func(int) Object {
		return func(n int) Object { return map[bool]Object{true: first, false: then}[n < round] }
	}
	recreated := func(n int) Object { return Object{Definition: "d", Stamp: fmt.Sprint(n)} }
	for _, c := range []struct {
		name         string
		own, primary func(round int) Object
		database     string
		delayed      bool
		otherVersion bool
		want         string
	}{
		{name: "equal", own: always(good), primary: always(good)},
		{name: "missing", own: always(absent), primary: always(good), want: "is missing"},
		{name: "extra", own: always(good), primary: always(absent), want: "does not exist on the primary"},
		{name: "altered", own: always(reworded), primary: always(good), want: "has another definition than on the primary"},
		{name: "broken", own: always(broken), primary: always(good), want: "cannot be read: corrupt"},
		{name: "without its rows", own: always(rowless), primary: always(good), want: "cannot be read: discarded"},
		{name: "extra and broken", own: always(broken), primary: always(absent), want: "does not exist on the primary"},
		{name: "broken on both", own: always(broken), primary: always(broken)},
		{name: "lags", own: until(1, absent, good), primary: always(good)},
		{name: "always seen between a DROP and a CREATE", own: always(absent), primary: recreated},
		{name: "always seen after a CREATE that the primary has undone", own: recreated, primary: always(absent)},
		{name: "stays locked", own: always(locked), primary: always(good)},
		{name: "missing behind a lock", own: always(absent), primary: until(5, locked, good), want: "is missing"},
		{name: "locked after the proof", own: always(absent), primary: until(4, good, locked), want: "is missing"},
		{name: "another version's wording", own: always(reworded), primary: always(good), otherVersion: true},
		{name: "another version's columns", own: always(narrower), primary: always(good), otherVersion: true, want: "has another definition than on the primary"},
		{name: "delayed", own: always(absent), primary: always(good), delayed: true},
		{name: "delayed and broken", own: always(broken), primary: always(good), delayed: true, want: "cannot be read: corrupt"},
		{name: "system table", own: always(narrower), primary: always(good), database: "mysql"},
		{name: "the agent's table is missing", own: always(absent), primary: always(good), database: "witness_agent", want: "is missing"},
		{name: "broken system table", own: always(broken), primary: always(good), database: "mysql", want: "cannot be read: corrupt"},
	} {
		name := Name{Database: c.database, Kind: kindTable, Object: "t"}
		comparison := Comparison{MayDiffer: c.delayed}
		for round := 0; round < 2*maxUnsettledRounds && !comparison.IsEqual(); round++ {
			comparison.Add(Snapshot{Objects: map[Name]Object{name: c.own(round)}, Version: "false"},
				Snapshot{Objects: map[Name]Object{name: c.primary(round)}, Version: fmt.Sprint(c.otherVersion)})
			if got := comparison.Differences(); len(got) > 0 && (c.want == "" || round < confirmingRounds-1) {
				t.Errorf("%s: round %d gives %v", c.name, round, got)
			}
		}
		got := comparison.Differences()
		if c.want == "" && !comparison.IsEqual() || c.want != "" && !slices.Equal(got, []string{name.String() + " " + c.want}) {
			t.Errorf("%s: got %v and the suspects %v, want %q", c.name, got, comparison.Suspects(), c.want)
		}
		if want := c.want == "is missing" || strings.HasPrefix(c.want, "cannot be read"); comparison.LacksTable() != want {
			t.Errorf("%s: LacksTable is not %t", c.name, want)
		}
	}
}

func TestReadAllJoinsPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []Name{{Database: "a"}, {Database: "b"}, {Database: "c"}}
		oneByOne := Source(func(_ context.Context, r Request) (Page, error) {
			names := r.Names
			if len(names) == 0 {
				names = all[slices.Index(all, r.After)+1:]
			}
			return Page{Objects: []Object{{Name: names[0]}}, More: len(names) > 1}, nil
		})
		for want, names := range map[int][]Name{3: nil, 2: all[1:]} {
			if got, err := oneByOne.ReadAll(t.Context(), names, false); err != nil || len(got.Objects) != want {
				t.Errorf("%v: got %v, %v", names, got, err)
			}
		}
	})
}

func TestSummarizeTable(t *testing.T) {
	table := func(body, options string) string {
		definition, _ := summarizeTable("CREATE TABLE `t` (\n" + body + "\n) ENGINE=InnoDB" + options)
		return definition
	}
	const body = "  `a` int(11),\n  `b` int(11),\n  KEY `a` (`a`),\n  KEY `b` (`b`)"
	plain := table(body, " DEFAULT CHARSET=utf8mb4")
	for got, wantEqual := range map[[2]string]bool{
		{body, " AUTO_INCREMENT=7 DEFAULT CHARSET=utf8mb4 DATA DIRECTORY='/it''s/' `PAGE_COMPRESSED`='ON'"}: true,
		{body, " DEFAULT CHARSET=utf8mb4\n PARTITION BY SYSTEM_TIME LIMIT 9 AUTO\nPARTITIONS 4"}:            true,
		{"  `a` int(11),\n  `b` int(11),\n  KEY `b` (`b`),\n  KEY `a` (`a`)", " DEFAULT CHARSET=utf8mb4"}:   true,
		{"  `b` int(11),\n  `a` int(11),\n  KEY `a` (`a`),\n  KEY `b` (`b`)", " DEFAULT CHARSET=utf8mb4"}:   false,
		{"  `a` int(11),\n  `b` int(11),\n  KEY `a` (`a`)", " DEFAULT CHARSET=utf8mb4"}:                     false,
		{body, " DEFAULT CHARSET=latin1"}:                                          false,
		{body, " DEFAULT CHARSET=utf8mb4\n PARTITION BY HASH (`a`)\nPARTITIONS 4"}: false,
	} {
		if equal := table(got[0], got[1]) == plain; equal != wantEqual {
			t.Errorf("%q: equal is %t", got, equal)
		}
	}
}
