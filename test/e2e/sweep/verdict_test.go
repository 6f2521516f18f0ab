package main

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	inTime := []outage{{took: time.Second, limit: 2 * time.Second, ended: true}}
	blocked := func(reason string) evidence { return evidence{blocked: true, blockers: reason} }
	for _, c := range []struct {
		name     string
		fault    fault
		evidence evidence
		want     outcome
		detail   string
	}{
		{"served in time", "ssl=on", evidence{outages: inTime}, passed, ""},
		{"served late", "ssl=on", evidence{outages: []outage{{took: 3, limit: 2, ended: true}}}, failed, "later than"},
		{"never served", "ssl=on", evidence{outages: []outage{{took: 1, limit: 2}}}, failed, "no host accepted writes"},
		{"rows lost", "ssl=on", evidence{outages: inTime, missing: 1}, failed, "rows are lost"},
		{"tables differ", "ssl=on", evidence{outages: inTime, diverged: "x"}, failed, "checksums differ"},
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
		{"required step ignored", "required:promote_a=fail", evidence{outages: inTime}, failed, "does not say so"},
		{"retried step", "required:promote_a=once", evidence{outages: inTime}, passed, ""},
		{"step never run", "required:promote_a=once", evidence{unreached: []fault{"x"}}, failed, "did not run"},
		{"deferred step blocks", "deferred:promote_b=fail", blocked("promote_b"), failed, "deferred step"},
	} {
		got := judgeEvidence(trial{Faults: []fault{c.fault}, On: onBoth}, c.evidence)
		if got.Outcome != c.want || !strings.Contains(got.Detail, c.detail) {
			t.Errorf("%s: got %s (%s), want %s (%s)", c.name, got.Outcome, got.Detail, c.want, c.detail)
		}
	}
}

func TestTable(t *testing.T) {
	rows := table{{"1", "1", payload(1)}, {"2", "0", "garbled"}}
	if got := rows.countMissing([]int{1, 2, 3}); got != 2 {
		t.Errorf("got %d missing rows, want 2", got)
	}
	if other := (table{{"1", "0", payload(1)}, rows[1]}); other.checksum() == rows.checksum() {
		t.Error("a lost update leaves the checksum as it is")
	}
}
