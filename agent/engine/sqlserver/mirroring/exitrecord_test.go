package mirroring

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

func TestExitRecord(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		rows   []string
		age    time.Duration
		proven bool
	}{
		{"synchronized a moment before", []string{"a P SYNCHRONIZED", "b P SYNCHRONIZED"}, 200 * time.Millisecond, true},
		{"at the limit", []string{"a P SYNCHRONIZED"}, maxProofAge, true},
		{"too long ago", []string{"a P SYNCHRONIZED"}, maxProofAge + 1, false},
		{"one was not", []string{"a P SYNCHRONIZED", "b P SYNCHRONIZING"}, 0, false},
		{"the mirror was gone", []string{"a P DISCONNECTED"}, 0, false},
		{"suspended", []string{"a P SUSPENDED"}, 0, false},
		{"one had been handed over", []string{"a M SYNCHRONIZED", "b P SYNCHRONIZED"}, 0, true},
		{"one was not mirrored any more", []string{"a alone", "b P SYNCHRONIZED"}, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := snapshotOf(t, c.rows...)
			l.began = clock.Now()
			if e := newExitRecord(summarizePoll(l, pollSummary{}), c.age, maxProofAge); e.Proven != c.proven {
				t.Errorf("proven %v (%s), want %v", e.Proven, e.Why, c.proven)
			}
		})
	}
	if e := newExitRecord(pollSummary{}, 0, maxProofAge); e.Proven {
		t.Errorf("proven without a poll: %s", e.Why)
	}
	async := snapshotOf(t, "a P SYNCHRONIZED")
	async.began, async.unit[0].Safety = clock.Now(), sqlserver.SafetyIsOff
	if e := newExitRecord(summarizePoll(async, pollSummary{}), 0, maxProofAge); e.Proven {
		t.Errorf("proven with SAFETY OFF: %s", e.Why)
	}
}

func TestExitRecordSkipsRejoinedSession(t *testing.T) {
	t.Parallel()
	end := &exitRecord{Proven: true, Sequences: map[string]int32{"GUID-a": 3, "GUID-b": 3}}
	end.forgetJoined(snapshotOf(t, "a M SYNCHRONIZED 4", "b M SUSPENDED 4"))
	if end.covers(parseRow(t, "a M SUSPENDED 4")) || !end.covers(parseRow(t, "b M SUSPENDED 4")) {
		t.Errorf("the exit record covers %v", end.Sequences)
	}
}

func TestSuspendedSessions(t *testing.T) {
	t.Parallel()
	end := func(proven bool) *exitRecord {
		return &exitRecord{Proven: proven, Why: "because", Sequences: map[string]int32{"GUID-a": 3},
			Ends: map[string]string{"a": "33000000016800001"}}
	}
	for _, c := range []struct {
		name string
		row  string
		end  *exitRecord
		want []string // substrings of the reason; none if it may be resumed
	}{
		{"after the recorded failover", "a M SUSPENDED 4", end(true), nil},
		{"the exit record proves nothing",
			"a M SUSPENDED 4", end(false), []string{"because", "33000000016800001", "SET PARTNER RESUME"}},
		{"no exit record", "a M SUSPENDED 4", nil, []string{"not by a failover", "SET PARTNER RESUME"}},
		{"a forced service that left the sequence as it was", "a M SUSPENDED 3", end(true), nil},
		{"a forced service that raised it by two", "a M SUSPENDED 5", end(true), nil},
		{"an older sequence", "a M SUSPENDED 2", end(true), []string{"not by a failover"}},
		{"principal here once more since", "a M SUSPENDED 6", end(true), []string{"not by a failover"}},
		{"another session", "b M SUSPENDED 4", end(true), []string{"not by a failover"}},
		{"principal here", "a P SUSPENDED 4", end(true), []string{"not by a failover"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := manualResumeReason(parseRow(t, c.row), c.end)
			if len(c.want) == 0 && got != "" {
				t.Errorf("not resumed: %s", got)
			}
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Errorf("got %q, want %q in it", got, want)
				}
			}
		})
	}
}
