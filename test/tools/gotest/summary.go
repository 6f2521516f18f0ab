package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/report"
)

// event is a line of go test -json.
type event struct{ Action, Package, Test, Output string }

// summary prints what go test prints without -v, and counts the outcomes of tests and subtests.
type summary struct {
	tier     string
	packages []*goPackage

	mu              sync.Mutex
	out             io.Writer
	passed          int
	left, slow      int // the tests that belong to make e2e, and to make check
	failed, skipped []string
}

func (s *summary) runCommand(cmd *exec.Cmd) {
	cmd.Stderr = os.Stderr
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		output := map[string][]string{}
		for events := json.NewDecoder(pipe); err == nil && events.More(); {
			var e event
			err = events.Decode(&e)
			s.handleEvent(e, output)
		}
		err = errors.Join(err, pipe.Close(), cmd.Wait())
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.failed = append(s.failed, "go test: "+err.Error())
	}
}

// handleEvent keeps the lines of each test and package in output until it has ended.
func (s *summary) handleEvent(e event, output map[string][]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := strings.TrimPrefix(e.Package, module) + " " + e.Test
	lines := output[name]
	switch {
	case e.Action == "build-output":
		s.printf("%s", e.Output)
	case e.Action == "output" && !strings.HasPrefix(e.Output, "=== "):
		output[name] = append(lines, e.Output)
	case e.Action == "fail":
		// A package's failure is listed only if none of its tests explains it.
		if e.Test != "" || !slices.ContainsFunc(s.failed, func(f string) bool { return strings.HasPrefix(f, name) }) {
			s.failed = append(s.failed, name+listMessages(lines)+s.formatRepeat(e))
		}
		for _, other := range slices.Sorted(maps.Keys(output)) {
			if e.Test == "" && other != name && strings.HasPrefix(other, name) { // cut off by a panic or timeout
				s.printf("--- unfinished: %s\n%s", other, strings.Join(output[other], ""))
			}
		}
		s.printf("%s", strings.Join(lines, ""))
	case e.Action == "pass" && e.Test == "":
		s.printf("%s", lines[len(lines)-1])
	case e.Action == "pass":
		s.passed++
		// A report can appear in the output of any test that runs at the time, also of one that passes.
		if text := strings.Join(lines, ""); strings.Contains(text, "WARNING: DATA RACE") {
			s.printf("%s", text)
		}
	case e.Action == "skip" && e.Test != "":
		reason := strings.TrimSpace(strings.Join(lines[:len(lines)-1], ""))
		top, _, _ := strings.Cut(e.Test, "/")
		runsInE2E := func(p *goPackage) bool { return p.ImportPath == e.Package && slices.Contains(p.tests["e2e"], top) }
		switch {
		case strings.Contains(reason, need.FullTier) && s.tier == "test":
			s.slow++
		case !strings.Contains(reason, need.OtherTier):
			s.skipped = append(s.skipped, name+": "+reason)
		case slices.ContainsFunc(s.packages, runsInE2E):
			s.left++
		default:
			s.failed = append(s.failed, name+": no tier runs it: call package need in the test or in a function that it names")
		}
	}
	if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
		delete(output, name)
	}
}

// formatRepeat returns a line with the command that repeats a failed top-level test or package, or "" for a subtest.
func (s *summary) formatRepeat(e event) string {
	if strings.Contains(e.Test, "/") {
		return ""
	}
	pkg, run := "./"+strings.TrimPrefix(e.Package+"/", module), "'^"+e.Test+"$'"
	if e.Test == "" {
		run = "."
	}
	command := map[string]string{"test": "make test", "full": "make test FULL=1", "race": "make race"}[s.tier]
	if command == "" {
		return fmt.Sprintf("\n    repeat: go run ./test/tools/gotest -tier %s -run %s %s", s.tier, run, pkg)
	}
	return fmt.Sprintf("\n    repeat: %s PKG=%s RUN=%s", command, pkg, run)
}

var messageStart = regexp.MustCompile(`(?m)^ {4}\w+\.go:\d+: .{0,300}`)

// listMessages returns the first line of each of a test's last messages. A CI page may show only the end of the
// output, where server logs would hide why the test failed.
func listMessages(lines []string) (text string) {
	const limit = 5
	found := messageStart.FindAllString(strings.Join(lines, ""), -1)
	for _, message := range found[max(0, len(found)-limit):] {
		text += "\n" + message
	}
	return text
}

func (s *summary) printf(format string, args ...any) { _, _ = fmt.Fprintf(s.out, format, args...) }

// finish prints the totals and returns the verdict.
func (s *summary) finish(inCI bool) report.Verdict {
	for _, name := range s.skipped {
		s.printf("SKIPPED %s\n", name)
	}
	for _, name := range s.failed {
		s.printf("FAILED %s\n", name)
	}
	verdict, long := report.Passed, 0
	if len(s.failed) > 0 || inCI && len(s.skipped) > 0 {
		verdict = report.Failed
	} else if len(s.skipped) > 0 || s.passed == 0 {
		verdict = report.Inconclusive
	}
	for _, p := range s.packages {
		long += len(p.tests["long"])
	}
	s.printf("%v: %d tests passed in tier %s", verdict, s.passed, s.tier)
	count := func(n int, what string) {
		if n > 0 {
			s.printf("; %d %s", n, what)
		}
	}
	count(len(s.skipped), "skipped")
	count(s.left, need.OtherTier)
	count(s.slow, need.FullTier)
	count(long, "left to make nightly")
	if s.passed+len(s.failed)+len(s.skipped)+s.left+s.slow == 0 {
		s.printf("; no test matches: check RUN and PKG")
	}
	s.printf("\n")
	return verdict
}
