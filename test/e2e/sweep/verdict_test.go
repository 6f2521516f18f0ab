//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/check"
)

func TestJudge(t *testing.T) {
	lost := check.Result{Findings: []check.Finding{{Class: check.Safety, Text: "rows are lost"}}}
	blocked := func(reason string) evidence { return evidence{blocked: true, blockers: reason} }
	for _, c := range []struct {
		name     string
		fault    fault
		evidence evidence
		want     outcome
		detail   string
	}{
		{"served in time", "ssl=on", evidence{}, passed, ""},
		{"rows lost", "ssl=on", evidence{checked: lost, blocked: true, blockers: "ssl"}, failed, "rows are lost"},
		{"primary stopped", "ssl=on", evidence{stopped: "x"}, failed, "healthy primary"},
		{"broken trial", "ssl=on", evidence{err: errors.New("x")}, failed, "could not be completed"},
		{"setting named", "wal_level=minimal", blocked("set --WAL-level higher"), notReady, ""},
		{"named in a warning", "ssl=on", evidence{blocked: true, warnings: "ssl is on"}, notReady, ""},
		{"not named", "ssl=on", blocked("the mirror is not attached"), failed, "does not name"},
		{"another setting named", "ssl=on", blocked("ssl_cert_file"), failed, "does not name"},
		{"named but stopped", "ssl=on", evidence{blocked: true, blockers: "ssl", stopped: "x"}, failed, "healthy primary"},
		{"directory named", "dir:state=full", blocked("write: No space left on device"), notReady, ""},
		{"directory not named", "dir:state=read-only", blocked("state unknown"), failed, "does not name"},
		{"required step named", "required:promote_a=fail", blocked("injected failure of promote_a"), notReady, ""},
		{"required step ignored", "required:promote_a=fail", evidence{}, failed, "does not say so"},
		{"retried step", "required:promote_a=once", evidence{}, passed, ""},
		{"step never run", "required:promote_a=once", evidence{unreached: []fault{"x"}}, failed, "did not run"},
		{"deferred step blocks", "deferred:promote_b=fail", blocked("promote_b"), failed, "deferred step"},
	} {
		got := judgeEvidence(trial{Faults: []fault{c.fault}, On: onBoth}, c.evidence)
		if got.Outcome != c.want || !strings.Contains(fmt.Sprint(got.Err()), c.detail) {
			t.Errorf("%s: got %s (%s), want %s (%s)", c.name, got.Outcome, got.Findings, c.want, c.detail)
		}
	}
}

func TestNotReadyMustBeExpected(t *testing.T) {
	for f, want := range map[fault]bool{"a=10": true, "a=1": false, "b=1": false, "required:c=fail": true, "required:c=once": false} {
		r := result{trial: trial{Faults: []fault{f}}, Outcome: notReady}
		if r.judgeExpectation("postgres", "#\npostgres a=10\nmariadb b=1\n"); (r.Err() == nil) != want {
			t.Errorf("%s: got %v, want accepted = %t", f, r.Err(), want)
		}
	}
}
