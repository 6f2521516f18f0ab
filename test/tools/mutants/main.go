// Command mutants runs mutation tests. It plants bugs in the product code, one at a time, and checks that a test suite
// catches each; a suite that misses a bug is no evidence against that bug. The table holds plausible bugs, at least
// one for each rule of the protocol.
//
//	go run ./test/tools/mutants
//
// Bugs are planted with the go command's -overlay flag, so the source tree is never modified. By default each mutant
// runs against the suite that catches it fastest, then against the others until one fails. With -all, every suite runs
// against every mutant, in much greater depth, to show which suite catches which bug.
//
// The exit code is:
//   - 0 if every mutant was caught by the model, sim, scenarios, whole or cluster suite;
//   - 1 if a mutant survived, only timed out or does not compile, or if a suite fails on the unmodified code;
//   - 2 on a usage error, or if the table no longer matches the code.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// options are the flags.
type options struct {
	only       []string // mutant names; empty selects all
	suites     []string // suite names; empty selects all that count
	all        bool
	onePerRule bool // one mutant for each rule
	workers    int
	list       bool
	verbose    bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string, out, errs io.Writer) int {
	o, err := parseFlags(args, errs)
	if err != nil {
		return 2
	}
	chosen, err := selectMutants(o)
	if err == nil {
		err = checkTable(allMutants())
	}
	if err != nil {
		_, _ = fmt.Fprintln(errs, "mutants:", err)
		return 2
	}
	if o.list {
		printMutants(out, chosen)
		return 0
	}
	r, err := newRunner(ctx, o, errs)
	if err != nil {
		_, _ = fmt.Fprintln(errs, "mutants:", err)
		return 2
	}
	defer r.close()
	if err := r.checkBaselines(ctx, chosen); err != nil && ctx.Err() != nil {
		_, _ = fmt.Fprintln(errs, "mutants: interrupted")
		return 1
	} else if err != nil {
		_, _ = fmt.Fprintln(errs, "mutants:", err)
		return 1
	}
	results := r.testMutants(ctx, chosen)
	if ctx.Err() != nil {
		_, _ = fmt.Fprintln(errs, "mutants: interrupted")
		return 1
	}
	return printResults(out, results, r.elapsedTime())
}

func parseFlags(args []string, errs io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("mutants", flag.ContinueOnError)
	flags.SetOutput(errs)
	only := flags.String("only", "", "comma-separated mutants to test (default all)")
	suites := flags.String("rings", "", "comma-separated test suites to run: "+strings.Join(suiteNames(), ", "))
	flags.BoolVar(&o.all, "all", false, "run every suite against every mutant, in depth (takes hours)")
	flags.BoolVar(&o.onePerRule, "share", false, "test only the first mutant of each rule (for CI)")
	flags.IntVar(&o.workers, "workers", 2, "number of mutants to test in parallel")
	flags.BoolVar(&o.list, "list", false, "list the mutants without testing them")
	flags.BoolVar(&o.verbose, "v", false, "print the failure that caught each mutant")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.only, o.suites = splitList(*only), splitList(*suites)
	for _, name := range o.suites {
		if !slices.Contains(suiteNames(), name) {
			return o, usageError(flags, "unknown suite "+name)
		}
	}
	if flags.NArg() > 0 || o.workers < 1 {
		return o, usageError(flags, "positional arguments are not accepted, and -workers must be at least 1")
	}
	return o, nil
}

func usageError(flags *flag.FlagSet, why string) error {
	_, _ = fmt.Fprintln(flags.Output(), "mutants:", why)
	flags.Usage()
	return flag.ErrHelp
}

func splitList(s string) []string {
	if s == "" {
		return nil
	}
	return strings.Split(s, ",")
}

// firstPerRule returns the first mutant of each rule.
func firstPerRule(all []mutant) []mutant {
	var chosen []mutant
	seen := map[string]bool{}
	for _, m := range all {
		if rule, _, _ := strings.Cut(m.rules, " "); !seen[rule] {
			seen[rule] = true
			chosen = append(chosen, m)
		}
	}
	return chosen
}

// selectMutants returns the mutants that the flags select.
func selectMutants(o options) ([]mutant, error) {
	all := allMutants()
	if o.onePerRule {
		return firstPerRule(all), nil
	}
	if len(o.only) == 0 {
		return all, nil
	}
	var chosen []mutant
	for _, name := range o.only {
		i := slices.IndexFunc(all, func(m mutant) bool { return m.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown mutant %s; see -list", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
