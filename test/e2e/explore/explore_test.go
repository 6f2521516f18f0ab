package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

func TestMatrixShowsMissedLimit(t *testing.T) {
	w := newRow("crash", "a crash", "", time.Second, takesOver("failover"))
	for engine, want := range map[string]string{postgres: "| crash | a crash<br>Expected: failover", mariadb: "| crash"} {
		runs := []report.Record{{Name: "crash." + engine, Figures: map[string]time.Duration{downtime: time.Minute}}}
		got := renderMatrix(engine, []row{w}, w.judgeLimits(runs, 1))
		if want += " | **1 of 1 failed**; downtime 60.00 s |\n"; !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want the row %q", got, want)
		}
	}
}

func TestRows(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/all-results.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, engine := range []string{postgres, mariadb} {
		o, known := parseFlags([]string{"-engine", engine}), map[string]bool{}
		for _, w := range allRows(o) {
			_, err := (&trial{row: w}).configure(o)
			if w.unfit == "" && err != nil || known[w.name] || w.text == "" || w.group == "pairs" && w.decision.text == "" {
				t.Errorf("%s: row %s is incomplete or a duplicate: %v", engine, w.name, err)
			}
			known[w.name] = true
		}
		cited := strings.Fields(shortRows[engine])
		for name := range notOnMariaDB {
			cited = append(cited, name)
		}
		for _, table := range regexp.MustCompile(`(?s)results: matrix.*?<!--`).FindAllString(string(page), -1) {
			for _, m := range regexp.MustCompile(`\n\| (\S+)`).FindAllStringSubmatch(table, -1) {
				cited = append(cited, m[1])
			}
		}
		for _, name := range cited {
			if !known[name] && name != randomRow && name != "row" {
				t.Errorf("%s has no row %s", engine, name)
			}
		}
	}
	for _, s := range append(pairScenes("demo"), siteScenes...) {
		if _, err := action.Parse(s.plan, new(trial).listSteps()...); err != nil {
			t.Error(err)
		}
	}
}

func TestInvalidFlags(t *testing.T) {
	for flag, want := range map[string]string{
		"crash": "-run", "-run=crsh": "no row", "-engine=mysql": "-engine", "-actions=x": "no action", "-for=-1s": "negative",
		"-steps=force": "needs a target", "-steps=crash@leader": "database host", "-steps=fill-disk@a": "needs +small-disks",
	} {
		_, err := run(t.Context(), parseFlags([]string{"-plan", flag}))
		if exit, _ := errors.AsType[exitError](err); exit.code != exitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a usage error with %q", flag, err, want)
		}
	}
}

func TestJudge(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	armed, stopping := staysArmed("").within(1), stays("", maybe).stopsAfter(3*time.Second)
	for _, c := range []struct {
		decision     decision
		commits      []int // the repair is at 5 and the end at 10; a negative one is a local client's
		events, want string
		downtime     float64
	}{
		{takesOver(""), []int{3, 6}, "PROMOTED:b EXPOSED:b", "[]", 4},
		{takesOver(""), []int{-3, 6}, "", "did not take over", 6},
		{takesOver(""), []int{3, 6}, "PROMOTED:b PROMOTED:a", "changed 2 times", 4},
		{takesOver("").within(2), []int{6}, "PROMOTED:b", "from 2s after the fault until", 6},
		{armed, []int{2, 6}, "", "[]", 4},
		{armed, []int{2, 6}, "PROMOTED:b", "the mirror took over", 4},
		{armed, []int{2, 6}, "REINSTATED:a", "re-promoted", 4},
		{armed, []int{2, 6}, "EXPOSED:a", "was exposed", 4},
		{stays("", yes), []int{2, 6}, "", "was not exposed", 4},
		{armed, nil, "", "after the repair", 10},
		{stopping, []int{2, 6}, "", "[]", 1},
		{stopping, []int{-4, 6}, "", "1 commits", 1},
		{decision{moves: no, becomesAlone: yes}, []int{2, 6}, "REINSTATED:a EXPOSED:a", "[]", 4},
	} {
		o, figures := observation{primary: "a", began: at(0), repaired: at(5), until: at(10)}, map[string]time.Duration{}
		for _, second := range c.commits {
			client := &lab.Client{}
			if second < 0 {
				client.Place.On, second = &lab.Host{}, -second
			}
			o.commits = append(o.commits, lab.Answer{Client: client, At: at(second)})
		}
		for word := range strings.FieldsSeq(c.events) {
			kind, host, _ := strings.Cut(word, ":")
			o.events = append(o.events, &witnessv1.Event{Kind: kind, Host: host})
		}
		if got := fmt.Sprint(c.decision.judge(o, figures)); !strings.Contains(got, c.want) || figures[downtime].Seconds() != c.downtime {
			t.Errorf("%+v: got %s and %v", c, got, figures)
		}
	}
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		row, figure string
		millis      []int
		passes      bool
	}{
		{"crash", downtime, []int{100, 3000, 100}, true}, {"crash", downtime, []int{100, 3001, 100}, false},
		{"crash", downtime, []int{801}, true}, {"crash", downtime, []int{100, 801, 801}, false},
		{"host", action.Recovery, []int{5100, 5100}, false}, {"host-busy", action.Recovery, []int{9900, 9900}, true},
		{"host", downtime, []int{3600, 3600}, false}, {"host-busy", downtime, []int{3600, 3600}, true},
		{"switchover-paused-busy", downtime, []int{1501, 1501}, false}, {"spare", "pause", []int{501}, false},
	} {
		for slack, want := range map[int]bool{1: c.passes, 3: true} {
			var runs []report.Record
			for _, ms := range c.millis {
				runs = append(runs, report.Record{Figures: map[string]time.Duration{c.figure: time.Duration(ms) * time.Millisecond}})
			}
			if got := report.VerdictOf(findRow(allRows(options{}), c.row).judgeLimits(runs, slack)...); (got == report.Passed) != want {
				t.Errorf("%+v with slack %d: %v", c, slack, got)
			}
		}
	}
}

func TestLossMustBeAllowedAndReported(t *testing.T) {
	allowed, exact := lossRule{from: "a"}, lossRule{from: "a", exact: true}
	for _, c := range []struct {
		rule     lossRule
		reported int
		passes   bool
	}{
		{lossRule{}, 3, false}, {exact, 3, true}, {exact, 4, false}, {allowed, 4, true}, {allowed, 2, false}, {allowed, 300, false},
		{allowed, -1, false}, {lossRule{from: "b"}, 3, false}, {lossRule{from: "a", limit: time.Second}, 3, false},
	} {
		got := c.rule.judge(check.Result{Lost: 3, LostSpan: 2 * time.Second}, []check.Save{{Host: "a", Commits: c.reported}})
		if (got == nil) != c.passes {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestResumeKeepsFailure(t *testing.T) {
	dir := t.TempDir()
	store, err := report.Open(dir + "/results")
	for _, name := range []string{"crash.postgres", "random.postgres"} {
		if err != nil || store.Add(addFinding(report.Record{Name: name, Seed: 7}, check.Safety, "a row is lost")) != nil {
			t.Fatal("cannot save the results", err)
		}
	}
	t.Setenv(report.TableVariable, dir+"/table")
	for _, what := range []string{"-seeds=1", "-run=crash"} {
		if verdict, err := run(t.Context(), parseFlags([]string{what, "-results", dir + "/results"})); verdict != report.Failed {
			t.Errorf("%s: %v, %v, want the saved failure", what, verdict, err)
		}
	}
	if table, _ := os.ReadFile(dir + "/table"); !strings.Contains(string(table), "1 of 1 failed") {
		t.Errorf("the table lacks the saved failure:\n%s", table)
	}
	// Results of other options do not count.
	for flags, want := range map[string]int{"-slack=2": 3, "-engine=mariadb": 4, "-with=+power": 4, "-programs=old": 4} {
		s := suite{parseFlags([]string{"-run=crash,host", "-runs=2", flags}), store}
		if rows, _ := selectRows(s.options); len(s.listRemaining(rows)) != want {
			t.Errorf("%s: %d runs remain, want %d", flags, len(s.listRemaining(rows)), want)
		}
	}
}

func TestKnownFailures(t *testing.T) {
	for line := range strings.Lines(knownFailures) {
		if f := strings.Fields(line); len(f) > 1 && f[0] != "#" {
			seed, _ := strconv.ParseUint(f[1], 10, 64)
			if plan, _ := action.Draw(f[0], seed, nil); !strings.HasPrefix(line, f[0]+" "+f[1]+" "+plan+" #") {
				t.Errorf("the seed of %q now draws %q", line, plan)
			}
		}
	}
	for class, want := range map[check.Class]report.Verdict{check.Progress: report.Passed, check.Safety: report.Failed} {
		r := excuseKnown(addFinding(report.Record{Seed: 7}, class, "x"), "\npostgres 7 pause # why", postgres, "pause")
		if got := report.VerdictOf(r); got != want {
			t.Errorf("a listed seed with a finding of %s: %v, want %v", class, got, want)
		}
	}
}
