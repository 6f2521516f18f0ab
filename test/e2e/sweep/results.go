//go:build linux

package main

import (
	"math"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
)

type outcome string

const (
	passed   outcome = "passed"
	notReady outcome = "not ready" // and the pair named the cause
	unusable outcome = "unusable"  // a server without an agent does not start or serves no client
	failed   outcome = "failed"    // there are findings
)

// result is what a trial has shown.
type result struct {
	trial
	check.Result
	Outcome outcome
	Detail  string // the messages of the pair or the server
	// Suspects are the faults that the pair or the server named.
	Suspects []fault
}

// explainedBy reports whether a part of the trial accounts for its result. Only a failure explains a failure.
func (r result) explainedBy(part result) bool {
	return part.Outcome == failed || part.Outcome != passed && r.Outcome != failed
}

// getOrRun returns the last recorded result of a trial, or else runs and records it. A record's notes are the outcome,
// the detail and the suspects.
func (s *sweep) getOrRun(t trial, run func(trial) result) (result, error) {
	name := s.engine + " " + t.key()
	if known := s.store.Named(name); len(known) > 0 {
		last := known[len(known)-1]
		r := result{trial: t, Result: last.Result, Outcome: outcome(last.Notes[0]), Detail: last.Notes[1]}
		for _, suspect := range last.Notes[2:] {
			r.Suspects = append(r.Suspects, fault(suspect))
		}
		if !s.retryFailed || r.Outcome != failed || last.At.After(s.began) {
			return r, nil
		}
	}
	r := run(t)
	notes := []string{string(r.Outcome), r.Detail}
	for _, suspect := range r.Suspects {
		notes = append(notes, string(suspect))
	}
	return r, s.store.Add(report.Record{
		Name: name, Seed: s.seed, Slack: int(math.Ceil(s.slack)), At: time.Now(), Result: r.Result, Notes: notes,
	})
}
