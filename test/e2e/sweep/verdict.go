//go:build linux

package main

import (
	_ "embed" // for the golden file
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/check"
)

// evidence is what was observed in one trial on a pair.
type evidence struct {
	checked check.Result
	// stopped describes how a healthy primary was stopped or replaced; empty if it was not.
	stopped string

	// blocked is set if the pair stayed not ready or refused a switchover. blockers is the reported reason, and
	// warnings holds all other messages.
	blocked            bool
	blockers, warnings string

	// unreached are injected failures that no step ran into, so that the trial shows nothing about them.
	unreached []fault
	// err is why the trial could not be carried out.
	err error
}

// judgeEvidence adds the sweep's own rules to the checker's.
func judgeEvidence(t trial, e evidence) result {
	r := result{
		trial: t, Result: e.checked, Outcome: passed, Suspects: mentionedFaults(t.Faults, e.blockers),
		Detail: strings.Trim(e.blockers+" | "+e.warnings, " |"),
	}
	failIf := func(broken bool, text ...any) {
		if broken {
			r.Findings = append(r.Findings, check.Finding{Class: check.Progress, Text: fmt.Sprint(text...)})
		}
	}
	failIf(e.stopped != "", "a healthy primary was stopped: ", e.stopped)
	failIf(len(e.unreached) > 0, "the path did not run ", e.unreached)
	failIf(e.err != nil, "the trial could not be completed: ", e.err)
	failIf(e.blocked && len(mentionedFaults(t.Faults, r.Detail)) == 0, "the pair is not ready and does not name the cause")
	failIf(e.blocked && t.kind() == kindDeferred, "a deferred step keeps the pair from being ready")
	failIf(!e.blocked && t.mustBlock(), "the check of a required step fails, and the pair does not say so")
	if len(r.Findings) > 0 {
		r.Outcome = failed
	} else if e.blocked {
		r.Outcome = notReady
	}
	return r
}

func (t trial) mustBlock() bool { return t.kind() == kindRequired && t.Faults[0].value() == stepFail }

//go:embed testdata/not-ready.txt
var expectedNotReady string

// judgeExpectation adds a finding if the pair was not ready and the golden file lists none of the faults. No host was
// lost in such a trial, so a product that is never ready would otherwise pass.
func (r *result) judgeExpectation(engine, golden string) {
	isListed := func(f fault) bool { return strings.Contains(golden, "\n"+engine+" "+string(f)+"\n") }
	if r.Outcome == notReady && !r.mustBlock() && !slices.ContainsFunc(r.Faults, isListed) {
		r.Findings = append(r.Findings, check.Finding{
			Class: check.Inconclusive, Text: "not ready; if that is right, add it to test/e2e/sweep/testdata/not-ready.txt",
		})
	}
}

// directoryCauses match the messages for each directory fault.
var directoryCauses = map[string]string{
	dirFull:       `no space|full|no room|free space|error: 28|errno:? 28`,
	dirReadOnly:   `read-only file system|not writable|cannot be written|errno:? 30`,
	dirUnreadable: `input/output error|i/o error|cannot be read|errno:? 5`,
}

// mentionedFaults returns the faults that a message mentions: a setting or step by its name, a directory by its error.
func mentionedFaults(faults []fault, message string) []fault {
	var found []fault
	for _, f := range faults {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(f.name()), "_", "[-_ ]")
		if f.kind() == kindDirectory {
			pattern = directoryCauses[f.value()]
		}
		if regexp.MustCompile(`(?i)\b(` + pattern + `)\b`).MatchString(message) {
			found = append(found, f)
		}
	}
	return found
}
