// Gotest runs the Go tests of one tier, and accounts for every test that did not run.
//
//	gotest [-tier test|full|race|e2e|long] [-run REGEXP] [-except PACKAGES] [-sequential-only] [PACKAGE...]
//
// A test belongs to long if its file has that build tag, to e2e if it needs a program or root, and otherwise to test.
// The tier full is test with the slow tests and at full depth, and race is full for the concurrent packages. The exit
// code is 1 after a failure, and 3 if no test ran or one was skipped.
//
// Only the tier test reuses results, and only of packages whose inputs Go can track. Where the variable CI is set,
// nothing is reused, and a skip is a failure.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/report"
)

const module = "github.com/witnessd/witnessd/"

// slowest lists the packages that start first, so that the others run beside them.
var slowest = []string{
	"witnessd", "agent/engine/sqlserver/conformance", "agent/engine/sqlserver/availability", "test/sim/protocol",
	"agent/engine/sqlserver/mirroring", "test/sim/whole", "agent", "test/lab", "test/e2e/crash",
}

type options struct {
	tier, run, except string
	sequentialOnly    bool
	patterns          []string
}

func main() {
	var o options
	flag.StringVar(&o.tier, "tier", "test", "test, full, race, e2e or long")
	flag.BoolVar(&o.sequentialOnly, "sequential-only", false, "leave out the packages that the tier race covers")
	flag.StringVar(&o.run, "run", "", "only the tests that match, as with go test")
	flag.StringVar(&o.except, "except", "", "packages to leave out, separated by spaces")
	flag.Parse()
	if o.patterns = flag.Args(); len(o.patterns) == 0 {
		o.patterns = []string{"./..."}
	}
	verdict, err := o.runTier(os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(2)
	}
	os.Exit(int(verdict))
}

func (o options) runTier(out io.Writer) (report.Verdict, error) {
	packages, err := loadPackages(o.patterns)
	if err != nil {
		return report.Failed, err
	}
	packages = slices.DeleteFunc(packages, func(p *goPackage) bool {
		return slices.Contains(strings.Fields(o.except), "./"+p.path()) || o.sequentialOnly && p.isCoveredByRace()
	})
	slices.SortStableFunc(packages, func(a, b *goPackage) int { return a.rank() - b.rank() })
	commands, err := o.planCommands(packages)
	if err != nil {
		return report.Failed, err
	}
	s := &summary{out: out, tier: o.tier, packages: packages}
	var running sync.WaitGroup
	for _, args := range commands {
		cmd := o.newCommand(args)
		if o.tier == "test" {
			s.runCommand(cmd) // side by side, they would compile the same packages
		} else {
			running.Go(func() { s.runCommand(cmd) })
		}
	}
	running.Wait()
	return s.finish(isCI()), nil
}

func isCI() bool { return os.Getenv("CI") != "" }

func (o options) newCommand(args []string) *exec.Cmd {
	isSet := map[bool]string{false: "=", true: "=1"}
	// Vet is part of make lint.
	cmd := exec.Command("go", append([]string{"test", "-json", "-vet=off", "-timeout=30m"}, args...)...)
	cmd.Env = append([]string{"RAPID_SEED=1"}, os.Environ()...) // make nightly draws other seeds
	cmd.Env = append(cmd.Env, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"),
		need.Variable+isSet[o.tier == "e2e"], need.FullVariable+isSet[o.tier != "test"])
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	return cmd
}

// planCommands returns the arguments of the go test commands.
func (o options) planCommands(packages []*goPackage) ([][]string, error) {
	top, subtests, _ := strings.Cut(o.run, "/")
	wanted, err := regexp.Compile(top)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	var commands [][]string
	isReusable := func(p *goPackage) bool { return o.tier == "test" && !isCI() && !p.runsPrograms }
	add := func(include func(*goPackage) bool, flags ...string) {
		var paths, names []string
		for _, p := range packages {
			tests := slices.DeleteFunc(slices.Clone(p.tests[o.tier]), func(t string) bool { return !wanted.MatchString(t) })
			if include(p) && len(tests) > 0 {
				paths, names = append(paths, p.ImportPath), append(names, tests...)
			}
		}
		run := o.run
		if o.tier == "e2e" || o.tier == "long" {
			run = strings.TrimSuffix("^("+strings.Join(names, "|")+")$/"+subtests, "/")
		}
		if slices.ContainsFunc(packages, func(p *goPackage) bool { return include(p) && !isReusable(p) }) {
			flags = append(flags, "-count=1")
		}
		if len(paths) > 0 {
			commands = append(commands, slices.Concat([]string{"-run=" + run}, flags, paths))
		}
	}
	all := func(*goPackage) bool { return true }
	// Many tests wait for real time, so one package for each core would leave the cores idle.
	switch cores := runtime.GOMAXPROCS(0); o.tier {
	case "test":
		add(isReusable, fmt.Sprint("-p=", cores+1))
		add(func(p *goPackage) bool { return !isReusable(p) }, fmt.Sprint("-p=", cores+2))
	case "full":
		add(all, fmt.Sprint("-p=", cores+2))
	case "race":
		add((*goPackage).isConcurrent, "-race", fmt.Sprint("-p=", cores))
	case "e2e":
		add((*goPackage).isConcurrent, "-race", "-p=1")
		add(func(p *goPackage) bool { return !p.isConcurrent() }, "-p=2")
	case "long":
		add(all, "-tags=long", "-p=1")
	default:
		return nil, fmt.Errorf("unknown tier %q: use test, full, race, e2e or long", o.tier)
	}
	return commands, nil
}
