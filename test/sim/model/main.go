// Command model is a model checker for the protocol. It explores every combination of a few faults on one pair,
// with leader changes and with lost, delayed, reordered and duplicated messages. The production code makes all
// decisions (pair.Step, Record.Apply and lease.Step); the model supplies only messages, clocks and a small
// database.
//
// It checks for two primaries (G1), a promotion without every acknowledged commit (G2), decreasing epochs, a sole
// right superseded without an operator, and dead ends: states from which the pair does not recover once all
// faults end.
//
// The exit code is 0 if every search has finished, 1 for a violation, 2 for a usage error, and 3 if the result is
// inconclusive because a search reached the limit on states.
//
// Time advances in steps of 1 s, with a lease of 3 s. In the large searches all faults end together. With -wide they
// end one by one, but most searches then do not finish.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// settings selects the searches to run.
type settings struct {
	more    int  // faults in addition to each family's budget
	wide    bool // see family.narrow
	limit   int
	family  string
	start   string
	workers int
	subset  map[string][]string // these searches, all narrow; nil: every family from all of its states
}

// stateLimit is the number of states within which every search must finish, unless flags enlarge it.
const stateLimit = 4_000_000

// run returns the exit code.
func run(args []string, out, errs io.Writer) int {
	flags := flag.NewFlagSet("model", flag.ContinueOnError)
	flags.SetOutput(errs)
	var c settings
	flags.IntVar(&c.more, "more", 0, "number of faults to add to each family's budget")
	flags.BoolVar(&c.wide, "wide", false, "let faults end one by one in every family; most searches do not finish")
	flags.IntVar(&c.limit, "states", stateLimit, "stop a search after this many states (0: no limit)")
	flags.StringVar(&c.family, "family", "", "comma-separated fault families to explore (default all)")
	flags.StringVar(&c.start, "start", "", "comma-separated start states to explore (default all)")
	flags.IntVar(&c.workers, "workers", runtime.NumCPU(), "number of parallel workers")
	list := flags.Bool("list", false, "list the families and their start states")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if why := c.checkUsage(flags.Args()); why != "" {
		_, _ = fmt.Fprintln(errs, "model: "+why)
		return 2
	}
	if *list {
		for _, f := range allFamilies() {
			_, _ = fmt.Fprintf(out, "%-10s %d faults: %s\n%14s from %s\n", f.name, f.budget, f.about, "",
				strings.Join(f.starts, ", "))
		}
		return 0
	}
	// Explored states become garbage immediately, so a larger heap is cheaper than frequent collections.
	debug.SetGCPercent(150)
	results := runSearches(c, out, errs)
	if len(results) == 0 {
		_, _ = fmt.Fprintln(errs, "model: no such family or start state; see -list")
		return 2
	}
	states, unfinished := 0, 0
	for _, r := range results {
		states += r.states
		if r.violation != "" {
			return 1
		}
		if !r.complete {
			unfinished++
		}
	}
	if unfinished > 0 {
		_, _ = fmt.Fprintf(out, "inconclusive: %d of %d searches did not finish within %d states\n", unfinished,
			len(results), c.limit)
		return 3
	}
	_, _ = fmt.Fprintf(out, "%d states in %d searches; nothing found\n", states, len(results))
	return 0
}

// checkUsage returns what is wrong with the command line, or "".
func (c settings) checkUsage(args []string) string {
	if len(args) > 0 {
		return "unexpected arguments; only flags are accepted"
	}
	if c.more < 0 || c.limit < 0 || c.workers < 1 {
		return "-more and -states must not be negative, and -workers must be at least 1"
	}
	var names, starts []string
	for _, f := range allFamilies() {
		names, starts = append(names, f.name), append(starts, f.starts...)
	}
	for _, list := range []struct {
		asked string
		known []string
	}{{c.family, names}, {c.start, starts}} {
		for name := range strings.SplitSeq(list.asked, ",") {
			if list.asked != "" && !slices.Contains(list.known, name) {
				return fmt.Sprintf("there is no %q; see -list", name)
			}
		}
	}
	return ""
}

// runSearches runs the searches in order and stops at the first violation.
func runSearches(c settings, out, progress io.Writer) []result {
	named := func(list, name string) bool { return list == "" || slices.Contains(strings.Split(list, ","), name) }
	var results []result
	for _, f := range allFamilies() {
		if !named(c.family, f.name) {
			continue
		}
		f.budget += c.more
		narrow := f.narrow || c.subset != nil
		for _, start := range f.starts {
			if !named(c.start, start) || c.subset != nil && !slices.Contains(c.subset[f.name], start) {
				continue
			}
			f.narrow = (narrow || isLargeStart(start)) && !c.wide
			q := &search{family: f, limit: c.limit, workers: c.workers, good: newVisited()}
			r := q.run(startState(start), start, progress)
			results = append(results, r)
			_, _ = fmt.Fprintln(out, r)
			if r.violation != "" {
				_, _ = fmt.Fprintf(out,
					"\n%s\nfound again by: go run ./test/sim/model -family %s -start %s -more %d -wide=%t -states 0\n",
					r.trace, f.name, start, c.more, c.wide)
				return results
			}
		}
	}
	return results
}
