// Command matrix injects faults into real processes and checks the product's guarantees. One table of faults serves
// three uses:
//
//	go run ./test/matrix -rows crash,host    some faults, or all, on PostgreSQL or with -engine mariadb
//	go run ./test/matrix -draws 60           pairs with random settings and states, whose primary is then lost
//	go run ./test/matrix -demo demo          the most important faults, as a demonstration
//
// Except in the demonstration, each host and node is a network namespace whose links, disks and clocks can fail.
// Clients write throughout, and every acknowledged row is looked up on both hosts afterwards.
//
// With -json, results are saved after every run, and the same command resumes where it stopped. The manual's pages are
// rendered from that file alone.
//
// The exit code is 1 if a row was lost, two hosts accepted writes at once, the pair was not armed again within 30 s, a
// median is above its limit (a single run: twice the limit, under load three times), the decision differs from the
// documented one, or a pair that reported ready did not fail over.
//
// A further mode has its own -h:
//
//	go run ./test/matrix replicas  a pair with spares in two sites
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/matrix/internal/replicas"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runMode(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "matrix:", err)
		os.Exit(1)
	}
}

// runMode runs the mode that the first argument names, or else the table of faults.
func runMode(ctx context.Context, args []string) error {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return runFaults(ctx)
	}
	modes := map[string]func(context.Context, []string) error{
		"replicas": replicas.Run,
	}
	mode, ok := modes[args[0]]
	if !ok {
		return fmt.Errorf("unknown mode %q: use one of %v", args[0], slices.Sorted(maps.Keys(modes)))
	}
	return mode(ctx, args[1:])
}

func runFaults(ctx context.Context) error {
	var o options
	rows := flag.String("rows", "", "comma list of rows; empty: all; \"short\": the most important; \"none\": only what "+
		"other flags ask for")
	list := flag.Bool("list", false, "list the rows and exit")
	flag.StringVar(&o.engine, "engine", onPostgres, "engine for rows and random faults: "+onPostgres+
		" or "+onMariaDB)
	flag.IntVar(&o.runs, "runs", 5, "runs of each row, counting those already in -json")
	flag.IntVar(&o.random, "random", 0, "random faults in a row, after the rows")
	flag.Uint64Var(&o.seed, "seed", 0, "seed of the random faults and of the first draw; 0: one is chosen and printed")
	flag.IntVar(&o.draws, "draws", 0, "combinations of settings and states to draw; each pair's primary is then lost")
	flag.IntVar(&o.together, "together", 3, "pairs at a time for -draws")
	flag.DurationVar(&o.promotion, "promotion", 4*time.Second,
		"time allowed for a promotion in -draws; raise it on a busy machine")
	combination := flag.String("states", "",
		"combinations to try besides -draws, as draws print them, with spaces between; \"known\": those known from the field")
	flag.DurationVar(&o.soak, "soak", 0, "duration of the final soak with busy CPUs and degraded links; with -profile on "+
		"postgres, an import and node restarts instead of the links; 0: none")
	flag.StringVar(&o.json, "json", "", "file to save results in after every run, and to resume from")
	flag.StringVar(&o.doc, "doc", "", "file to render the table into, from all results in -json; empty: none")
	shown := flag.String("demo", "", "run the demonstration on two pairs of this engine: demo, postgres, mariadb, "+
		"sqlserver-mirroring or sqlserver-ag (the last two use a fake)")
	flag.BoolVar(&o.busy, "busy", false, "keep every core busy at normal priority; the rows that have limits for it")
	flag.IntVar(&o.slack, "slack", 1, "multiplier for time limits on a slow or busy machine")
	flag.StringVar(&o.profile, "profile", "", "timing profile of the rows that name none; empty: default")
	flag.StringVar(&o.logs, "logs", "", "directory for the logs of failed runs; empty: none")
	flag.StringVar(&o.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	flag.StringVar(&o.note, "note", "", "a sentence for the page, about the conditions of the measurement")
	flag.BoolVar(&o.machineDisks, "machine-disks", false, "in the rows, a power cut drops what was not synced")
	flag.BoolVar(&o.keep, "keep", false, "leave logs and data behind")
	flag.Parse()
	if *list {
		printRows(os.Stdout, o.engine)
		return nil
	}
	if *shown != "" {
		return showDemo(ctx, *shown, o)
	}
	if err := o.checkEngine(*combination); err != nil {
		return err
	}
	if err := errors.Join(o.selectRows(*rows), o.selectCombinations(*combination)); err != nil {
		return err
	}
	return measure(ctx, o)
}

// options holds the command-line flags.
type options struct {
	engine  string
	rows    []row
	runs    int
	random  int
	seed    uint64
	soak    time.Duration
	busy    bool
	slack   int
	profile string

	draws, together int
	promotion       time.Duration
	states          []combination // besides those that are drawn

	json, doc string // files; empty: none
	logs      string // directory; empty: none
	programs  string // directory; empty: built
	note      string
	keep      bool

	machineDisks bool
}

// selectRows fills in the rows.
func (o *options) selectRows(names string) error {
	if o.busy && names == "" {
		names = busyRows
	}
	switch names {
	case "":
		for _, r := range allRows(o.engine) {
			if r.unfit == "" {
				o.rows = append(o.rows, r)
			} else {
				fmt.Printf("%-24s left out on %s: %s\n", r.flag, o.engine, r.unfit)
			}
		}
		return nil
	case "none":
		return nil
	case "short":
		names = shortRows(o.engine)
	}
	for name := range strings.SplitSeq(names, ",") {
		found, ok := rowNamed(o.engine, name)
		if !ok {
			return fmt.Errorf("unknown row %q: see -list", name)
		}
		if found.unfit != "" {
			return fmt.Errorf("row %s does not apply to %s: %s", name, o.engine, found.unfit)
		}
		o.rows = append(o.rows, found)
	}
	// Rows of one fleet follow each other, so that it is built once.
	order := map[string]int{}
	for i, r := range allRows(o.engine) {
		order[r.flag] = i
	}
	slices.SortStableFunc(o.rows, func(a, b row) int { return order[a.flag] - order[b.flag] })
	return nil
}

// checkEngine rejects flags that the engine does not support.
func (o *options) checkEngine(combinations string) error {
	switch {
	case o.engine != onPostgres && o.engine != onMariaDB:
		return fmt.Errorf("-engine (%q) must be %s or %s; the others have -demo", o.engine, onPostgres, onMariaDB)
	case o.engine != onPostgres && (o.draws > 0 || combinations != ""):
		return errors.New("-draws and -states are about PostgreSQL's settings and files: leave them out, or -engine")
	}
	return nil
}

// selectCombinations fills in the combinations.
func (o *options) selectCombinations(text string) error {
	list := strings.Fields(text)
	if text == "known" {
		list = nil
		for _, k := range known {
			list = append(list, k.states)
		}
	}
	for _, one := range list {
		c, err := parseCombination(one, allStates())
		if err != nil {
			return err
		}
		o.states = append(o.states, c)
	}
	return nil
}

func printRows(w io.Writer, engine string) {
	for _, r := range allRows(engine) {
		why := ""
		if r.unfit != "" {
			why = " (not on " + engine + ": " + r.unfit + ")"
		}
		_, _ = fmt.Fprintf(w, "%-24s %s%s\n", r.flag, r.name, why)
	}
}

// measure runs the requested measurements in order.
func measure(ctx context.Context, o options) error {
	m := &matrix{options: o, out: os.Stdout}
	defer m.close()
	if o.json != "" {
		before, err := readResults(o.json)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		m.results = before
	}
	if err := m.results.adoptOptions(o, uint64(time.Now().UnixMilli()%1e9)); err != nil {
		return fmt.Errorf("cannot resume from %s: %w; use another file", o.json, err)
	}
	m.options.seed = m.results.Seed
	if len(m.results.Runs) == 0 {
		var err error
		if m.results.Machine, err = thisMachine(); err != nil {
			return err
		}
	}
	failed := m.runAll(ctx)
	if o.doc != "" {
		if err := os.WriteFile(o.doc, []byte(renderPage(m.results)), 0o644); err != nil {
			return fmt.Errorf("write table: %w", err)
		}
	}
	m.printf("\n%s", tableOf(m.results))
	// Earlier results count too: resuming must not turn a failure into exit code 0.
	return errors.Join(failed, checkResults(m.results, o.slack))
}

// runAll runs the remaining work. It continues after a row that could not be measured, because the others take
// hours.
func (m *matrix) runAll(ctx context.Context) error {
	var failed []error
	add := func(err error) {
		if err != nil {
			m.printf("NOT MEASURED: %v", err)
			failed = append(failed, err)
			m.close()
		}
	}
	work := remainingWork(m.options, m.results)
	unmeasurable := map[string]bool{}
	for _, next := range work.runs {
		if ctx.Err() != nil {
			break
		}
		if unmeasurable[next.row.flag] {
			continue
		}
		if err := m.runRow(ctx, next.row, fmt.Sprintf("%d/%d", next.number, m.options.runs)); err != nil {
			add(fmt.Errorf("%s, run %d: %w", next.row.flag, next.number, err))
			unmeasurable[next.row.flag] = true
		}
	}
	if work.firstRandom < m.options.random && ctx.Err() == nil {
		add(m.randomFaults(ctx, work.firstRandom))
	}
	if len(work.draws) > 0 && ctx.Err() == nil {
		add(m.drawAll(ctx, work.draws))
	}
	if work.soak && ctx.Err() == nil {
		add(m.soakFor(ctx, m.options.soak))
	}
	return errors.Join(append(failed, ctx.Err())...)
}
