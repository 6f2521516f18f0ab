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

	"github.com/witnessd/witnessd/test/need"
)

// verdict is the outcome of running a suite.
type verdict string

const (
	missed    verdict = "missed"    // the suite passed
	caught    verdict = "caught"    // the suite failed, as it should on a mutant
	panicked  verdict = "panicked"  // the code or the suite panicked; counts as caught
	timedOut  verdict = "timed out" // the test's or the suite's timeout expired, which a busy machine also causes
	unrelated verdict = "unrelated" // the suite does not depend on the mutated code
	broken    verdict = "broken"    // the suite could not be run
	invalid   verdict = "invalid"   // the mutant does not compile
)

func (v verdict) isCaught() bool { return v == caught || v == panicked }

// trial is one run of a suite against a mutant or the unmodified code.
type trial struct {
	Suite   string
	Args    []string
	Verdict verdict
	CPU     time.Duration
	Detail  string // a summary of the failure
}

// runSuite runs a suite's binary and classifies the outcome.
func runSuite(ctx context.Context, s suite, binary, dir string, args []string) trial {
	t := trial{Suite: s.name, Args: args}
	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, binary, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), need.FullVariable+"=1")
	if s.name == postgresSuite {
		cmd.Env = append(cmd.Env, need.Variable+"=1") // its tests are skipped otherwise
	}
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	if cmd.ProcessState != nil {
		t.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	t.Verdict, t.Detail = classifyExit(s, err, limited.Err() != nil, output.String())
	if ctx.Err() != nil {
		t.Verdict = broken
	}
	return t
}

// classifyExit distinguishes a suite that caught a bug from one that could not run. It returns the verdict and a
// summary of the failure.
func classifyExit(s suite, err error, late bool, output string) (verdict, string) {
	var exit *exec.ExitError
	switch {
	case late:
		return timedOut, fmt.Sprintf("still running after %v", s.timeout)
	case err == nil && strings.Contains(output, "warning: no tests to run"):
		return broken, "no test matches the name"
	case err == nil:
		return missed, ""
	case !errors.As(err, &exit):
		return broken, err.Error()
	case exit.ExitCode() == 3 && s.name == modelSuite:
		return missed, "the search was inconclusive"
	case strings.Contains(output, "panic: test timed out after"):
		return timedOut, "-test.timeout expired"
	case exit.ExitCode() == 2 && panicLine.MatchString(output):
		return panicked, panicLine.FindString(output)
	case exit.ExitCode() == 1 && (!s.test || strings.Contains(output, "--- FAIL")):
		return caught, summarizeFailure(output)
	}
	return broken, err.Error() + "\n" + lastLines(output, 30)
}

var (
	panicLine      = regexp.MustCompile(`(?m)^(panic|fatal error): .*$`)
	failedTestLine = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	messageLine    = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: .*$`)
	violationLine  = regexp.MustCompile(`(?m)^.*VIOLATION.*$`)
	// goldenMismatch matches the failure of a text scenario whose output differs from its file in testdata.
	goldenMismatch = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: *\n +testdata/`)
)

// summarizeFailure extracts the failed test and its message, or the model checker's violation, from the output.
func summarizeFailure(output string) string {
	tests := failedTestLine.FindAllStringSubmatch(output, -1)
	if len(tests) == 0 {
		return strings.Join(strings.Fields(violationLine.FindString(output)), " ")
	}
	// The innermost subtest is printed last.
	deepest := ""
	for _, t := range tests {
		if strings.Count(t[1], "/") >= strings.Count(deepest, "/") && !strings.HasPrefix(deepest, t[1]) {
			deepest = t[1]
		}
	}
	message := messageLine.FindString(output)
	if strings.HasSuffix(strings.TrimSpace(message), ":") && goldenMismatch.MatchString(output) {
		message = "output differs from testdata"
	}
	return deepest + ": " + strings.TrimSpace(message)
}

func lastLines(s string, lines int) string {
	all := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// buildSuite builds a suite's binary. A non-empty overlay applies a mutant.
func buildSuite(ctx context.Context, s suite, pkg, overlay, binary string) error {
	args := []string{"build", "-buildvcs=false"}
	if s.test {
		args = []string{"test", "-c", "-vet=off"}
	}
	if overlay != "" {
		args = append(args, "-overlay="+overlay)
	}
	// Most mutants take far longer to build than to catch, so inlining and debug information do not pay.
	args = append(args, "-gcflags=./...=-l -dwarf=false", "-ldflags=-s -w", "-o", binary, pkg)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(cmd.Environ(), "GOGC=400")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets go stop its compilers
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, lastLines(string(out), 30))
	}
	return nil
}

// listDependencies returns the module's directories from which a suite's binary is built.
func listDependencies(ctx context.Context, root string, s suite, pkg string) (map[string]bool, error) {
	args := []string{"list", "-deps", "-f", "{{if not .Standard}}{{.Dir}}{{end}}"}
	if s.test {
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
