package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// verdict is the outcome of running a suite.
type verdict string

const (
	missed   verdict = "missed"    // the suite passed
	noticed  verdict = "caught"    // the suite failed, as it should on a mutant
	panicked verdict = "panicked"  // the code or the suite panicked; counts as caught
	hung     verdict = "timed out" // the test's or the suite's timeout expired; counts as caught
	apart    verdict = "unrelated" // the suite does not depend on the mutated code
	broken   verdict = "broken"    // the suite could not be run
	invalid  verdict = "invalid"   // the mutant does not compile
)

func (v verdict) caught() bool { return v == noticed || v == panicked || v == hung }

// trial is one run of a suite against a mutant or the unmodified code.
type trial struct {
	Ring    string
	Args    []string
	Verdict verdict
	CPU     time.Duration
	Said    string // a summary of the failure
}

// runSuite runs a suite's binary and classifies the outcome.
func execute(ctx context.Context, r ring, program, dir string, args []string) trial {
	t := trial{Ring: r.name, Args: args}
	limited, cancel := context.WithTimeout(ctx, r.limit)
	defer cancel()
	cmd := exec.CommandContext(limited, program, args...)
	cmd.Dir = dir
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	if cmd.ProcessState != nil {
		t.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	t.Verdict, t.Said = judge(r, err, limited.Err() != nil, said.String())
	if ctx.Err() != nil {
		t.Verdict = broken
	}
	return t
}

// classifyExit distinguishes a suite that caught a bug from one that could not run. It returns the verdict and a
// summary of the failure.
func judge(r ring, err error, late bool, said string) (verdict, string) {
	var exit *exec.ExitError
	switch {
	case late:
		return hung, fmt.Sprintf("still running after %v", r.limit)
	case err == nil && strings.Contains(said, "warning: no tests to run"):
		return broken, "no test matches the name"
	case err == nil:
		return missed, ""
	case !errors.As(err, &exit):
		return broken, err.Error()
	case strings.Contains(said, "panic: test timed out after"):
		return hung, "-test.timeout expired"
	case exit.ExitCode() == 2 && panics.MatchString(said):
		return panicked, panics.FindString(said)
	case exit.ExitCode() == 1 && (!r.test || strings.Contains(said, "--- FAIL")):
		return noticed, words(said)
	}
	return broken, err.Error() + "\n" + tail(said, 30)
}

var (
	panics   = regexp.MustCompile(`(?m)^(panic|fatal error): .*$`)
	failed   = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	becauses = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: .*$`)
	searches = regexp.MustCompile(`(?m)^.*VIOLATION.*$`)
	// goldenMismatch matches the failure of a text scenario whose output differs from its file in testdata.
	rewritten = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: *\n +testdata/`)
)

// summarizeFailure extracts the failed test and its message, or the model checker's violation, from the output.
func words(said string) string {
	tests := failed.FindAllStringSubmatch(said, -1)
	if len(tests) == 0 {
		return strings.Join(strings.Fields(searches.FindString(said)), " ")
	}
	// The innermost subtest is printed last.
	deepest := ""
	for _, t := range tests {
		if strings.Count(t[1], "/") >= strings.Count(deepest, "/") && !strings.HasPrefix(deepest, t[1]) {
			deepest = t[1]
		}
	}
	because := becauses.FindString(said)
	if strings.HasSuffix(strings.TrimSpace(because), ":") && rewritten.MatchString(said) {
		because = "output differs from testdata"
	}
	return deepest + ": " + strings.TrimSpace(because)
}

func tail(s string, lines int) string {
	all := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// buildSuite builds a suite's binary. A non-empty overlay applies a mutant.
func build(ctx context.Context, r ring, pkg, overlay, program string) error {
	args := []string{"build", "-buildvcs=false"}
	if r.test {
		args = []string{"test", "-c"}
	}
	if overlay != "" {
		args = append(args, "-overlay="+overlay)
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "-o", program, pkg)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets go stop its compilers
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, tail(string(out), 30))
	}
	return nil
}

// listDependencies returns the module's directories from which a suite's binary is built.
func includes(ctx context.Context, root string, r ring, pkg string) (map[string]bool, error) {
	args := []string{"list", "-deps", "-f", "{{if not .Standard}}{{.Dir}}{{end}}"}
	if r.test {
		args = append(args, "-test")
	}
	cmd := exec.CommandContext(ctx, "go", append(args, pkg)...)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the dependencies of %s: %w", pkg, err)
	}
	dirs := map[string]bool{}
	for dir := range strings.FieldsSeq(string(out)) {
		if rel, err := filepath.Rel(root, dir); err == nil && filepath.IsLocal(rel) {
			dirs["./"+filepath.ToSlash(rel)] = true
		}
	}
	return dirs, nil
}
