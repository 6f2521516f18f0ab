// Fuzz runs every fuzz target of the module in turn, each for a bounded time:
//
//	go run ./test/tools/fuzz -each 3s
//
// Every Fuzz function in a test file is a target, so a new one needs no registration. Interesting inputs stay in Go's
// cache, and the next run continues from them. The first failure stops the run and prints the command that replays its
// input. Go saves that input in the package's testdata: keep it there as a regression test once the bug is fixed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/report"
)

// grace is the extra time for a target to run its corpus before fuzzing. A target that takes longer counts as
// hung.
const grace = time.Minute

// minimize bounds the search for a shorter input, which would otherwise take up most of a short run.
const minimize = "100x"

type target struct{ pkg, name string }

func main() {
	each := flag.Duration("each", 3*time.Second, "how long each target is run")
	only := flag.String("run", "", "only targets whose package and name match this")
	packages := flag.String("packages", "./...", "where to look for targets")
	flag.Parse()
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		return report.Passed, run(ctx, *packages, *only, *each)
	})
}

func run(ctx context.Context, packages, only string, each time.Duration) error {
	wanted, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	all, err := listTargets(ctx, packages)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "fuzz")
	if err != nil {
		return fmt.Errorf("create the build directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	start, ran, built := time.Now(), 0, program{}
	for _, t := range all {
		if !wanted.MatchString(t.pkg + " " + t.name) {
			continue
		}
		if built.pkg != t.pkg {
			if built, err = buildProgram(ctx, t.pkg, filepath.Join(dir, "test")); err != nil {
				return err
			}
		}
		if err := t.fuzz(ctx, built, each); err != nil {
			return err
		}
		ran++
	}
	if ran == 0 {
		return errors.New("no target matches")
	}
	fmt.Printf("%d targets in %v: nothing found\n", ran, time.Since(start).Round(time.Second))
	return nil
}

// declared matches the declaration of a fuzz target.
var declared = regexp.MustCompile(`(?m)^func (Fuzz\w+)\(\w+ \*testing\.F\)`)

// listTargets finds all targets, in the order of packages and files. It reads the source: `go test -list` links the
// tests of every package first.
func listTargets(ctx context.Context, packages string) ([]target, error) {
	const files = `{{range .TestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}` +
		`{{range .XTestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	cmd := exec.CommandContext(ctx, "go", "list", "-f", files, packages)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	var all []target
	for line := range strings.Lines(string(out)) {
		pkg, file, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok {
			continue // between packages
		}
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("look for targets: %w", err)
		}
		for _, m := range declared.FindAllSubmatch(source, -1) {
			all = append(all, target{pkg: pkg, name: string(m[1])})
		}
	}
	return all, nil
}

// progress matches the status line that `go test -fuzz` prints every three seconds and on exit.
var progress = regexp.MustCompile(`execs: (\d+) .*new interesting: (\d+) \(total: (\d+)\)`)

// failing matches the name of a failing input, new or from the corpus, in the output of go test.
var failing = regexp.MustCompile(`(?:go test -run=|seed corpus entry: )(Fuzz\S+)`)

// timeUp matches a spurious failure at the end of the fuzz time, caused by a race in Go before 1.27
// (golang/go#75804). A real failure would name its input.
var timeUp = regexp.MustCompile(`^--- FAIL: Fuzz\S+ \(\S+\)\n\s+context deadline exceeded\n` +
	`FAIL\n$`)

// program is a package's test binary for all of its targets.
type program struct{ pkg, path, dir, cache string }

// buildProgram builds a package's instrumented test binary once. Linking for each target would take longer than a
// short run.
func buildProgram(ctx context.Context, pkg, path string) (program, error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-fuzz", "^Fuzz", "-o", path, pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		return program{}, fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	dir, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", pkg).Output()
	if err != nil {
		return program{}, fmt.Errorf("find %s: %w", pkg, err)
	}
	cache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err != nil {
		return program{}, fmt.Errorf("find Go's cache: %w", err)
	}
	// The same directory as `go test -fuzz` uses.
	interesting := filepath.Join(strings.TrimSpace(string(cache)), "fuzz", filepath.FromSlash(pkg))
	return program{pkg, path, strings.TrimSpace(string(dir)), interesting}, nil
}

// fuzz runs one target and prints one line about it.
func (t target) fuzz(ctx context.Context, p program, each time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, each+grace)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, "-test.run=^$", "-test.fuzz=^"+t.name+"$", "-test.paniconexit0",
		"-test.fuzztime="+each.String(), "-test.fuzzminimizetime="+minimize, "-test.fuzzcachedir="+p.cache)
	cmd.Dir = p.dir
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // it stops its workers
	cmd.WaitDelay = 10 * time.Second
	start := time.Now()
	output, err := cmd.CombinedOutput()
	execs, found, total, rest := parseOutput(string(output))
	where := strings.TrimPrefix(t.pkg, "github.com/witnessd/witnessd/")
	note := ""
	if n, _ := strconv.Atoi(execs); n > 0 {
		if inputs, _ := strconv.Atoi(total); n <= inputs {
			note = "  its corpus only: -each was too short for more"
		}
	}
	fmt.Printf("%-28s %-24s %9s execs  %3s new of %4s inputs  %5.1fs%s\n", where, t.name, execs, found, total,
		time.Since(start).Seconds(), note)
	if err == nil || timeUp.MatchString(rest) {
		return nil
	}
	fmt.Print(rest)
	if m := failing.FindStringSubmatch(rest); m != nil {
		return fmt.Errorf("%s fails; replay it with: go test -run='^%s$' %s", t.name, m[1], t.pkg)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("%s hangs: it did not end within %v", t.name, each+grace)
	}
	return fmt.Errorf("%s: %w", t.name, err)
}

// parseOutput returns the last progress figures, and all other output.
func parseOutput(output string) (execs, found, total, rest string) {
	execs, found, total = "0", "0", "0"
	var other strings.Builder
	for line := range strings.Lines(output) {
		switch {
		case progress.MatchString(line):
			m := progress.FindStringSubmatch(line)
			execs, found, total = m[1], m[2], m[3]
		case strings.HasPrefix(line, "fuzz: "):
		default:
			other.WriteString(line)
		}
	}
	return execs, found, total, other.String()
}
