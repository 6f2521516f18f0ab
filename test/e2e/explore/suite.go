package main

import (
	"cmp"
	"context"
	_ "embed" // for the known failures
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
)

// randomRow is the name of the drawn plans in the results.
const randomRow = "random"

//go:embed known-failures.txt
var knownFailures string

// suite runs what has no saved result yet. Saved results count too, so that resuming cannot hide a failure.
type suite struct {
	options
	store *report.Store
}

// nameRecord includes the options that a result depends on, so that it is not taken for another measurement.
func (o options) nameRecord(w row) string {
	name := w.name + "." + o.config.Engine
	if variant := o.config.Programs + "|" + o.config.Release + "|" + o.with + w.variant; variant != "||" {
		name += fmt.Sprintf(".%08x", crc32.ChecksumIEEE([]byte(variant)))
	}
	return name
}

func runSuite(ctx context.Context, o options) (report.Verdict, error) {
	rows, err := selectRows(o)
	if err != nil {
		return 0, exitError{err, exitUsage}
	}
	s := suite{options: o}
	if s.store, err = report.Open(o.results); err != nil {
		return 0, err
	}
	for _, w := range s.listRemaining(rows) {
		if err := s.runRow(ctx, w, 0); err != nil {
			return 0, err
		}
	}
	records, err := s.exploreSeeds(ctx)
	if err != nil || o.plan {
		return report.Passed, err
	}
	printCoverage(records)
	printEndings(records)
	for _, r := range records {
		if r.Err() != nil {
			fmt.Println("repeat:", o.formatCommand(r))
		}
	}
	for _, w := range rows {
		runs := w.judgeLimits(s.store.Named(o.nameRecord(w)), o.config.Slack)
		fmt.Printf("%s: %s\n", w.name, summarizeRuns(runs...))
		records = append(records, runs...)
	}
	if ctx.Err() != nil {
		records = append(records, addFinding(report.Record{Name: "the rest"}, check.Inconclusive, "interrupted"))
	}
	verdict, err := printSummary(records)
	return verdict, errors.Join(err, report.SaveTable(renderMatrix(o.config.Engine, rows, records)))
}

// renderMatrix returns the rows' results as Markdown. Only PostgreSQL's table describes the rows, because the manual
// shows MariaDB's below it.
func renderMatrix(engine string, rows []row, records []report.Record) string {
	described := []string{report.FormatHeader("row", "scenario", "PostgreSQL")}
	brief := []string{report.FormatHeader("row", "MariaDB")}
	for _, w := range rows {
		if w.decision.text != "" {
			w.text += "<br>Expected: " + w.decision.text
		}
		summary := report.Summarize(report.Select(records, w.name, engine)...)
		described = append(described, report.FormatRow(w.name, w.text, summary))
		brief = append(brief, report.FormatRow(w.name, summary))
	}
	if engine == mariadb {
		return strings.Join(brief, "")
	}
	return strings.Join(described, "")
}

// listRemaining gives every row its first run before any gets its second. A soak runs once.
func (s suite) listRemaining(rows []row) (list []row) {
	for n := range s.runs {
		for _, w := range rows {
			if len(s.store.Named(s.nameRecord(w))) <= n && (n == 0 || w.group != "soaks") {
				list = append(list, w)
			}
		}
	}
	return list
}

func (s suite) exploreSeeds(ctx context.Context) (records []report.Record, err error) {
	w := row{name: randomRow, variant: s.only, drawn: true}
	name, seed := s.nameRecord(w), uint64(time.Now().UnixMilli()%1e9)
	if saved := s.store.Named(name); len(saved) > 0 {
		seed = saved[0].Seed
	}
	var only []string
	if s.only != "" {
		only = strings.Split(s.only, ",")
	}
	var spent time.Duration
	seed = cmp.Or(s.seed, seed)
	for n := 0; ctx.Err() == nil && (n < s.seeds || spent < s.budget && !s.plan); n, seed = n+1, seed+1 {
		isOther := func(r report.Record) bool { return r.Seed != seed }
		if w.plan, err = action.Draw(s.config.Engine, seed, only); err != nil {
			return nil, exitError{err, exitUsage}
		}
		if len(slices.DeleteFunc(s.store.Named(name), isOther)) == 0 {
			if err := s.runRow(ctx, w, seed); err != nil {
				return nil, err
			}
		}
		for _, r := range slices.DeleteFunc(s.store.Named(name), isOther) {
			spent += max(r.Took, 10*time.Second) // a lab that cannot start must not spin
			records = append(records, excuseKnown(r, knownFailures, s.config.Engine, w.plan))
		}
	}
	return records, nil
}

// excuseKnown drops the findings of a listed seed, unless one is about safety.
func excuseKnown(r report.Record, list, engine, plan string) report.Record {
	if strings.Contains(list, fmt.Sprintf("\n%s %d %s #", engine, r.Seed, plan)) && !r.Has(check.Safety) {
		fmt.Printf("seed %d is a known failure of progress; this time it was %v\n", r.Seed, report.VerdictOf(r))
		r.Findings = nil
	}
	return r
}

// runRow runs a plan in a new lab, and saves the result unless it was interrupted.
func (s suite) runRow(ctx context.Context, w row, seed uint64) error {
	t := &trial{row: w}
	config, err := t.configure(s.options)
	switch {
	case err != nil:
		return exitError{err, exitUsage}
	case ctx.Err() != nil:
		return nil //nolint:nilerr // runSuite reports the interruption.
	case config.Namespaces && !s.plan && os.Geteuid() != 0: // A saved result would still count after sudo.
		return exitError{errors.New("the lab needs Linux and root; -demo and -plan do not"), report.Inconclusive}
	}
	r := report.Record{Name: s.nameRecord(w), Seed: seed, Slack: config.Slack, At: time.Now().UTC()}
	label := fmt.Sprintf("%s-%s-%d", config.Engine, w.name, cmp.Or(seed, uint64(len(s.store.Named(r.Name))+1)))
	if fmt.Printf("%s: %s\n", label, strings.TrimSpace(w.setup+" "+w.plan)); s.plan {
		return nil
	}
	if t.Run, err = action.Start(ctx, config); err != nil {
		r = addFinding(r, check.Inconclusive, "%v", err)
	} else {
		r.Result, r.Figures = t.play(ctx), t.Figures
		for _, damage := range t.ListDamage() {
			fmt.Println("   ", damage)
		}
		if r.Notes = t.ListOverlaps(); t.Omitted != nil {
			fmt.Println("   ", strings.Join(t.Omitted, ", "))
		}
		if t.Logf("%s: %s\nfindings: %v", label, w.plan, r.Err()); s.logs != "" && (r.Err() != nil || s.allLogs) {
			if err := t.SaveLogs(ctx, filepath.Join(s.logs, label)); err != nil {
				fmt.Println("    save the logs:", err)
			}
		}
		if err := t.Close(); err != nil {
			r = addFinding(r, check.Safety, "%v", err)
		}
	}
	if r.Took = time.Since(r.At); ctx.Err() != nil {
		return nil //nolint:nilerr // runSuite reports the interruption.
	}
	summary := summarizeRuns(r)
	if len(w.limits) > 0 { // They apply to all runs of the row together.
		summary = strings.Replace(summary, "1 passed", "limits not yet judged", 1)
	}
	if r.Ending != "" {
		summary += "; " + string(r.Ending)
	}
	fmt.Printf("    %s; took %.0f s\n", summary, r.Took.Seconds())
	for _, f := range r.Excused {
		fmt.Println("    excused:", f)
	}
	for _, f := range r.Findings {
		fmt.Println("   ", f)
	}
	return s.store.Add(r)
}

func summarizeRuns(runs ...report.Record) string {
	return strings.ReplaceAll(report.Summarize(runs...), "**", "") // it is Markdown
}

func addFinding(r report.Record, class check.Class, format string, args ...any) report.Record {
	r.Findings = append(slices.Clone(r.Findings), check.Finding{Class: class, Text: fmt.Sprintf(format, args...)})
	return r
}

// judgeLimits returns the runs of a row, of which the last also has the limits that they missed together.
func (w row) judgeLimits(runs []report.Record, slack int) []report.Record {
	figures, last := report.CollectFigures(runs), len(runs)-1
	for _, name := range slices.Sorted(maps.Keys(figures)) {
		values, limit := figures[name], w.limits[name]
		switch { // A single run is not a median, and machines differ by more than 50 %.
		case len(values) > 1:
		case name == action.Recovery:
			limit.Median = 0
		case strings.Contains(w.setup, "load"): // it takes whatever the machine has
			limit.Median *= 3
		default:
			limit.Median *= 2
		}
		judge := func(what string, value, limit time.Duration) {
			if limit *= time.Duration(slack); limit > 0 && value > limit {
				runs[last] = addFinding(runs[last], check.Timing, "the %s %s, %v, is above %v", what, name,
					value.Round(time.Millisecond), limit)
			}
		}
		judge("median", values[len(values)/2], limit.Median)
		judge("longest", slices.Max(values), limit.Longest)
	}
	return runs
}

// printCoverage names the first few pairs of actions that never overlapped, beginning with those that are drawn most.
func printCoverage(records []report.Record) {
	if len(records) < 2 || slices.ContainsFunc(records, func(r report.Record) bool { return r.Ending != "" }) ||
		!slices.ContainsFunc(records, func(r report.Record) bool { return len(r.Notes) > 0 }) {
		return
	}
	all := slices.DeleteFunc(action.All(), func(a action.Action) bool {
		return a.Form == "" || a.Kind != action.Fault && a.Kind != action.Command
	})
	var seen, missing []string
	for _, r := range records {
		seen = append(seen, r.Notes...)
	}
	names := "&" + strings.Join(seen, "&&") + "&"
	count := func(a action.Action) int { return strings.Count(names, "&"+a.Name+"&") }
	slices.SortStableFunc(all, func(a, b action.Action) int { return count(b) - count(a) })
	var alone []string
	for i, a := range all {
		if count(a) == 0 {
			alone = append(alone, a.Name)
		}
		for _, b := range all[:i] {
			if pair := action.NamePair(a.Name, b.Name); !slices.Contains(seen, pair) {
				missing = append(missing, pair)
			}
		}
	}
	fmt.Printf("\n%d of %d pairs of actions never overlapped, such as %v.\nThese overlapped with nothing: %v.\n",
		len(missing), len(all)*(len(all)-1)/2, missing[:min(12, len(missing))], alone)
}

// printEndings counts how the runs with damage or impaired surroundings have ended, so that excused ones stand apart.
func printEndings(records []report.Record) {
	runs, excused := map[check.Ending]int{}, map[check.Ending]int{}
	for _, r := range records {
		if r.Ending != "" && r.Err() == nil {
			runs[r.Ending]++
			excused[r.Ending] += min(1, len(r.Excused))
		}
	}
	for _, ending := range slices.Sorted(maps.Keys(runs)) {
		fmt.Printf("%3d passed, %d of them with excused findings: %s\n", runs[ending], excused[ending], ending)
	}
}

// formatCommand returns the command that runs the seed of a record again.
func (o options) formatCommand(r report.Record) string {
	words := []string{fmt.Sprintf("go run ./test/e2e/explore -engine %s -seed %d -slack %d", o.config.Engine, r.Seed,
		r.Slack)}
	for _, flag := range [][2]string{
		{"actions", o.only}, {"with", o.with}, {"programs", o.config.Programs}, {"release", o.config.Release},
	} {
		if flag[1] != "" {
			words = append(words, fmt.Sprintf("-%s '%s'", flag[0], flag[1]))
		}
	}
	return strings.Join(words, " ")
}

func printSummary(records []report.Record) (report.Verdict, error) {
	fmt.Println()
	failed := slices.DeleteFunc(slices.Clone(records), func(r report.Record) bool { return r.Err() == nil })
	err := report.WriteTable(os.Stdout, failed)
	fmt.Printf("%v: %d of %d runs passed", report.VerdictOf(records...), len(records)-len(failed), len(records))
	for _, class := range []check.Class{check.Safety, check.Progress, check.Timing, check.Inconclusive} {
		others := func(r report.Record) bool { return !r.Has(class) }
		fmt.Printf("; %s %d", class, len(slices.DeleteFunc(slices.Clone(failed), others)))
	}
	fmt.Println()
	return report.VerdictOf(records...), err
}
