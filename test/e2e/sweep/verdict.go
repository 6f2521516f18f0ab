package main

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// evidence is what was observed in one trial on a pair.
type evidence struct {
	outages []outage
	// stopped describes how a healthy primary was stopped or replaced; empty if it was not.
	stopped string
	// missing counts the acknowledged rows that a primary lacked, or had with other content.
	missing int
	// diverged describes how the tables of primary and mirror differed; empty if their checksums were equal.
	diverged string

	// blocked is set if the pair stayed not ready or refused a switchover. blockers is the reported reason, and
	// warnings holds all other messages.
	blocked            bool
	blockers, warnings string

	// unreached are injected failures that no step ran into, so that the trial shows nothing about them.
	unreached []fault
	// err is why the trial could not be carried out.
	err error
}

// outage is the time without writes after the loss of a host or a switchover.
type outage struct {
	event       string
	took, limit time.Duration
	ended       bool
}

// judgeEvidence applies the sweep's property to the evidence.
func judgeEvidence(t trial, e evidence) result {
	r := result{trial: t, Outcome: passed, Suspects: mentionedFaults(t.Faults, e.blockers)}
	problems := e.violations()
	messages := strings.Trim(e.blockers+" | "+e.warnings, " |")
	switch {
	case e.blocked && len(mentionedFaults(t.Faults, messages)) == 0:
		problems = append(problems, "the pair is not ready and does not name the cause")
	case e.blocked && t.kind() == kindDeferred:
		problems = append(problems, "a deferred step keeps the pair from being ready")
	case e.blocked:
		r.Outcome, r.Detail = notReady, messages
	case t.kind() == kindRequired && t.Faults[0].value() == stepFail:
		problems = append(problems, "the check of a required step fails, and the pair does not say so")
	}
	if len(problems) > 0 {
		r.Outcome, r.Detail = failed, strings.Join(problems, "; ")
		if messages != "" {
			r.Detail += ". The pair reports: " + messages
		}
	}
	return r
}

// violations lists what must not happen whether the pair is ready or not.
func (e evidence) violations() []string {
	var list []string
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	for _, o := range e.outages {
		switch took := o.took.Round(time.Millisecond); {
		case !o.ended:
			add("the pair was ready, but no host accepted writes for %v after %s", took, o.event)
		case o.took > o.limit:
			add("writes resumed %v after %s, later than %v", took, o.event, o.limit.Round(time.Millisecond))
		}
	}
	if e.missing > 0 {
		add("%d acknowledged rows are lost", e.missing)
	}
	if e.diverged != "" {
		add("the table checksums differ: %s", e.diverged)
	}
	if e.stopped != "" {
		add("a healthy primary was stopped: %s", e.stopped)
	}
	if len(e.unreached) > 0 {
		add("the path did not run %v", e.unreached)
	}
	if e.err != nil {
		add("the trial could not be completed: %v", e.err)
	}
	return list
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
