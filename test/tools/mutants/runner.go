package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// runner builds mutants and runs the test suites against them.
type runner struct {
	options
	root  string // the module's root directory
	temp  string
	errs  io.Writer
	began time.Time

	mu           sync.Mutex
	dependencies map[string]map[string]bool // cache of listDependencies, by package
	baseline     map[string]func() error    // memoized builds and runs of the unmodified code
	done         int
}

// result is the outcome of testing one mutant.
type result struct {
	mutant mutant
	trials []trial
	err    error // the mutant does not compile, or a suite could not be run
}

// newRunner returns a runner. It must be called in the module root, because the table's paths are relative to it.
func newRunner(ctx context.Context, o options, errs io.Writer) (*runner, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("find the module: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(out)))
	if here, err := os.Getwd(); err != nil || here != root {
		return nil, errors.Join(err, fmt.Errorf("run this command in the module root, %s", root))
	}
	temp, err := os.MkdirTemp("", "mutants-")
	if err != nil {
		return nil, err
	}
	return &runner{options: o, root: root, temp: temp, errs: errs, began: time.Now(),
		dependencies: map[string]map[string]bool{}, baseline: map[string]func() error{}}, nil
}

func (r *runner) close() {
	if err := os.RemoveAll(r.temp); err != nil {
		r.logf("remove temporary files: %v", err)
	}
}

func (r *runner) elapsedTime() time.Duration { return time.Since(r.began) }

func (r *runner) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, _ = fmt.Fprintf(r.errs, "%6.1f  %s\n", r.elapsedTime().Seconds(), fmt.Sprintf(format, args...))
}

// isSelected reports whether the flags allow the named suite to run.
func (r *runner) isSelected(name string) bool {
	if len(r.options.suites) > 0 {
		return slices.Contains(r.options.suites, name)
	}
	return r.options.all || findSuite(name).countsAsCatch()
}

// planCommands returns the commands to run against a mutant, in order.
func (r *runner) planCommands(m mutant) []command {
	var plan []command
	add := func(c command) {
		if r.isSelected(c.suite) && !slices.ContainsFunc(plan, c.equal) {
			plan = append(plan, c)
		}
	}
	if !r.options.all {
		for _, c := range m.commands {
			for _, batch := range c.withFurtherSeeds() {
				add(batch)
			}
		}
		for _, s := range allSuites() {
			add(command{suite: s.name, args: s.quick})
		}
		return plan
	}
	for _, s := range allSuites() {
		for _, c := range m.commands {
			if c.suite == s.name {
				add(c)
			}
		}
		for _, args := range s.deep {
			add(command{suite: s.name, args: args})
		}
	}
	return plan
}

// checkBaselines checks that each mutant's first command passes on the unmodified code. Any other command is checked
// once it has caught a mutant.
func (r *runner) checkBaselines(ctx context.Context, chosen []mutant) error {
	var first []command
	for _, m := range chosen {
		if c := m.commands[0]; r.isSelected(c.suite) && !slices.ContainsFunc(first, c.equal) {
			first = append(first, c)
		}
	}
	errs := make([]error, len(first))
	r.runParallel(len(first), func(k int) { errs[k] = r.checkBaseline(ctx, first[k], findSuite(first[k].suite).pkg) })
	return errors.Join(errs...)
}

// checkBaseline checks that a command passes on the unmodified code. The result is cached.
func (r *runner) checkBaseline(ctx context.Context, c command, pkg string) error {
	s := findSuite(c.suite)
	key := pkg + " " + strings.Join(c.args, " ")
	r.mu.Lock()
	once := r.baseline[key]
	if once == nil {
		once = sync.OnceValue(func() error {
			binary := filepath.Join(r.temp, "clean-"+strings.ReplaceAll(strings.TrimPrefix(pkg, "./"), "/", "-"))
			if err := r.buildOnce(ctx, s, pkg, binary); err != nil {
				return err
			}
			got := runSuite(ctx, s, binary, filepath.Join(r.root, pkg), c.args)
			if got.Verdict != missed {
				return fmt.Errorf("%s %s fails on the unmodified code (%s): %s", pkg, strings.Join(c.args, " "),
					got.Verdict, got.Detail)
			}
			r.logf("%-10s passes on the unmodified code, %.1f s  %s",
				s.name, got.CPU.Seconds(), strings.Join(c.args, " "))
			return nil
		})
		r.baseline[key] = once
	}
	r.mu.Unlock()
	return once()
}

// buildOnce builds a suite's binary from the unmodified code, at most once.
func (r *runner) buildOnce(ctx context.Context, s suite, pkg, binary string) error {
	r.mu.Lock()
	once := r.baseline[binary]
	if once == nil {
		once = sync.OnceValue(func() error { return buildSuite(ctx, s, pkg, "", binary) })
		r.baseline[binary] = once
	}
	r.mu.Unlock()
	return once()
}

// runParallel calls do for 0 to n-1 on the configured number of workers.
func (r *runner) runParallel(n int, do func(int)) {
	var workers sync.WaitGroup
	todo := make(chan int)
	for range min(r.options.workers, n) {
		workers.Go(func() {
			for k := range todo {
				do(k)
			}
		})
	}
	for k := range n {
		todo <- k
	}
	close(todo)
	workers.Wait()
}

// testMutants tests the chosen mutants in parallel and logs each result.
func (r *runner) testMutants(ctx context.Context, chosen []mutant) []result {
	results := make([]result, len(chosen))
	r.runParallel(len(chosen), func(k int) {
		if ctx.Err() != nil {
			return
		}
		results[k] = r.testMutant(ctx, chosen[k])
		r.mu.Lock()
		r.done++
		done := r.done
		r.mu.Unlock()
		r.logf("%3d of %d  %s", done, len(chosen), results[k].formatLine(r.options.verbose))
	})
	return results
}

// testMutant runs the planned commands against a mutant. Without -all it stops at the first that catches it.
func (r *runner) testMutant(ctx context.Context, m mutant) result {
	res := result{mutant: m}
	dir := filepath.Join(r.temp, m.name)
	if res.err = os.Mkdir(dir, 0o700); res.err != nil {
		return res
	}
	defer func() { _ = os.RemoveAll(dir) }()
	var overlay string
	if overlay, res.err = m.writeOverlay(r.root, dir); res.err != nil {
		return res
	}
	finished := "" // a suite whose remaining commands can be skipped
	for _, c := range r.planCommands(m) {
		if c.suite == finished {
			continue
		}
		got := r.runTrial(ctx, m, c, overlay, dir)
		res.trials = append(res.trials, got)
		switch {
		case got.Verdict == broken || got.Verdict == invalid:
			res.err = fmt.Errorf("%s: %s", got.Suite, got.Detail)
			return res
		case got.Verdict.isCaught() && !r.options.all:
			return res
		case got.Verdict.isCaught() || got.Verdict == unrelated:
			finished = c.suite
		}
	}
	return res
}

// runTrial runs one command against a mutant. A failure counts only if the command passes on the unmodified code.
func (r *runner) runTrial(ctx context.Context, m mutant, c command, overlay, dir string) trial {
	s := findSuite(c.suite)
	pkg := s.pkg
	if pkg == "" {
		pkg = m.editedPackages()[0]
	}
	fail := func(v verdict, err error) trial {
		return trial{Suite: c.suite, Args: c.args, Verdict: v, Detail: err.Error()}
	}
	deps, err := r.cachedDependencies(ctx, s, pkg)
	if err != nil {
		return fail(broken, err)
	}
	if !slices.ContainsFunc(m.editedPackages(), func(dir string) bool { return deps[dir] }) {
		return trial{Suite: c.suite, Args: c.args, Verdict: unrelated}
	}
	binary := filepath.Join(dir, "program-"+s.name)
	if _, err := os.Stat(binary); err != nil {
		if err := buildSuite(ctx, s, pkg, overlay, binary); err != nil {
			return fail(invalid, err)
		}
	}
	got := runSuite(ctx, s, binary, filepath.Join(r.root, pkg), c.args)
	if got.Verdict.isCaught() {
		if err := r.checkBaseline(ctx, c, pkg); err != nil {
			return fail(broken, err)
		}
	}
	return got
}

// cachedDependencies calls listDependencies once for each package.
func (r *runner) cachedDependencies(ctx context.Context, s suite, pkg string) (map[string]bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dependencies[pkg] == nil {
		dirs, err := listDependencies(ctx, r.root, s, pkg)
		if err != nil {
			return nil, err
		}
		r.dependencies[pkg] = dirs
	}
	return r.dependencies[pkg], nil
}
