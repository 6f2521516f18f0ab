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
type bench struct {
	options
	root  string // the module's root directory
	temp  string
	errs  io.Writer
	began time.Time

	mu       sync.Mutex
	made     map[string]map[string]bool // cache of listDependencies, by package
	baseline map[string]func() error    // memoized builds and runs of the unmodified code
	done     int
}

// result is the outcome of testing one mutant.
type result struct {
	mutant mutant
	trials []trial
	err    error // the mutant does not compile, or a suite could not be run
}

// newRunner returns a runner. It must be called in the module root, because the table's paths are relative to it.
func newBench(ctx context.Context, o options, errs io.Writer) (*bench, error) {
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
	return &bench{options: o, root: root, temp: temp, errs: errs, began: time.Now(),
		made: map[string]map[string]bool{}, baseline: map[string]func() error{}}, nil
}

func (b *bench) close() {
	if err := os.RemoveAll(b.temp); err != nil {
		b.say("remove temporary files: %v", err)
	}
}

func (b *bench) spent() time.Duration { return time.Since(b.began) }

func (b *bench) say(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _ = fmt.Fprintf(b.errs, "%6.1f  %s\n", b.spent().Seconds(), fmt.Sprintf(format, args...))
}

// isSelected reports whether the flags allow the named suite to run.
func (b *bench) wanted(name string) bool {
	if len(b.options.rings) > 0 {
		return slices.Contains(b.options.rings, name)
	}
	return b.options.all || ringOf(name).counts()
}

// planCommands returns the commands to run against a mutant, in order.
func (b *bench) plan(m mutant) []try {
	var plan []try
	add := func(t try) {
		if b.wanted(t.ring) && !slices.ContainsFunc(plan, t.is) {
			plan = append(plan, t)
		}
	}
	if !b.options.all {
		for _, t := range m.tries {
			add(t)
		}
		for _, r := range rings() {
			add(try{ring: r.name, args: r.quick})
		}
		return plan
	}
	for _, r := range rings() {
		for _, t := range m.tries {
			if t.ring == r.name {
				add(t)
			}
		}
		for _, args := range r.deep {
			add(try{ring: r.name, args: args})
		}
	}
	return plan
}

// checkBaselines checks that every command that is certain to run passes on the unmodified code.
func (b *bench) clean(ctx context.Context, chosen []mutant) error {
	var first []try
	add := func(t try) {
		if b.wanted(t.ring) && !slices.ContainsFunc(first, t.is) {
			first = append(first, t)
		}
	}
	for _, m := range chosen {
		for k, t := range m.tries {
			switch {
			case t.part:
				add(try{ring: t.ring, args: ringOf(t.ring).quick})
			case k == 0 || b.options.all:
				add(t)
			}
		}
	}
	errs := make([]error, len(first))
	b.share(len(first), func(k int) { errs[k] = b.passes(ctx, first[k], ringOf(first[k].ring).pkg) })
	return errors.Join(errs...)
}

// checkBaseline checks that a command passes on the unmodified code. The result is cached.
func (b *bench) passes(ctx context.Context, t try, pkg string) error {
	if t.part {
		t = try{ring: t.ring, args: ringOf(t.ring).quick}
	}
	r := ringOf(t.ring)
	key := pkg + " " + strings.Join(t.args, " ")
	b.mu.Lock()
	once := b.baseline[key]
	if once == nil {
		once = sync.OnceValue(func() error {
			program := filepath.Join(b.temp, "clean-"+strings.ReplaceAll(strings.TrimPrefix(pkg, "./"), "/", "-"))
			if err := b.buildOnce(ctx, r, pkg, program); err != nil {
				return err
			}
			got := execute(ctx, r, program, filepath.Join(b.root, pkg), t.args)
			if got.Verdict != missed {
				return fmt.Errorf("%s %s fails on the unmodified code (%s): %s", pkg, strings.Join(t.args, " "),
					got.Verdict, got.Said)
			}
			b.say("%-10s passes on the unmodified code, %.1f s  %s", r.name, got.CPU.Seconds(), strings.Join(t.args, " "))
			return nil
		})
		b.baseline[key] = once
	}
	b.mu.Unlock()
	return once()
}

// buildOnce builds a suite's binary from the unmodified code, at most once.
func (b *bench) buildOnce(ctx context.Context, r ring, pkg, program string) error {
	b.mu.Lock()
	once := b.baseline[program]
	if once == nil {
		once = sync.OnceValue(func() error { return build(ctx, r, pkg, "", program) })
		b.baseline[program] = once
	}
	b.mu.Unlock()
	return once()
}

// runParallel calls do for 0 to n-1 on the configured number of workers.
func (b *bench) share(n int, do func(int)) {
	var workers sync.WaitGroup
	todo := make(chan int)
	for range min(b.options.workers, n) {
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
func (b *bench) all(ctx context.Context, chosen []mutant) []result {
	results := make([]result, len(chosen))
	b.share(len(chosen), func(k int) {
		if ctx.Err() != nil {
			return
		}
		results[k] = b.one(ctx, chosen[k])
		b.mu.Lock()
		b.done++
		done := b.done
		b.mu.Unlock()
		b.say("%3d of %d  %s", done, len(chosen), results[k].line(b.options.verbose))
	})
	return results
}

// testMutant runs the planned commands against a mutant. Without -all it stops at the first that catches it.
func (b *bench) one(ctx context.Context, m mutant) result {
	res := result{mutant: m}
	dir := filepath.Join(b.temp, m.name)
	if res.err = os.Mkdir(dir, 0o700); res.err != nil {
		return res
	}
	defer func() { _ = os.RemoveAll(dir) }()
	var overlay string
	if overlay, res.err = m.overlay(b.root, dir); res.err != nil {
		return res
	}
	over := "" // a suite whose remaining commands can be skipped
	for _, t := range b.plan(m) {
		if t.ring == over {
			continue
		}
		got := b.try(ctx, m, t, overlay, dir)
		res.trials = append(res.trials, got)
		switch {
		case got.Verdict == broken || got.Verdict == invalid:
			res.err = fmt.Errorf("%s: %s", got.Ring, got.Said)
			return res
		case got.Verdict.caught() && !b.options.all:
			return res
		case got.Verdict.caught() || got.Verdict == apart:
			over = t.ring
		}
	}
	return res
}

// runTrial runs one command against a mutant. A failure counts only if the command passes on the unmodified code.
func (b *bench) try(ctx context.Context, m mutant, t try, overlay, dir string) trial {
	r := ringOf(t.ring)
	pkg := r.pkg
	if pkg == "" {
		pkg = m.packages()[0]
	}
	fail := func(v verdict, err error) trial {
		return trial{Ring: t.ring, Args: t.args, Verdict: v, Said: err.Error()}
	}
	parts, err := b.parts(ctx, r, pkg)
	if err != nil {
		return fail(broken, err)
	}
	if !slices.ContainsFunc(m.packages(), func(dir string) bool { return parts[dir] }) {
		return trial{Ring: t.ring, Args: t.args, Verdict: apart}
	}
	program := filepath.Join(dir, "program-"+r.name)
	if _, err := os.Stat(program); err != nil {
		if err := build(ctx, r, pkg, overlay, program); err != nil {
			return fail(invalid, err)
		}
	}
	got := execute(ctx, r, program, filepath.Join(b.root, pkg), t.args)
	if got.Verdict.caught() {
		if err := b.passes(ctx, t, pkg); err != nil {
			return fail(broken, err)
		}
	}
	return got
}

// cachedDependencies calls listDependencies once for each package.
func (b *bench) parts(ctx context.Context, r ring, pkg string) (map[string]bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.made[pkg] == nil {
		dirs, err := includes(ctx, b.root, r, pkg)
		if err != nil {
			return nil, err
		}
		b.made[pkg] = dirs
	}
	return b.made[pkg], nil
}
