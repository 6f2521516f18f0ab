package pair

import (
	"testing"
	"time"
)

func TestCheckNoWarnings(t *testing.T) {
	r := Record{Primary: "a", Mirror: "b", Members: [2]Member{{Host: "a"}, {Host: "b"}}, Policy: DefaultPolicy()}
	now := Instant(time.Hour)
	for name, c := range map[string]struct {
		change func(*LastReport)
		want   Reason
	}{
		"healthy":     {func(*LastReport) {}, ReasonNone},
		"warning":     {func(s *LastReport) { s.Report.Engine.Warning = "archiving fails" }, ReasonHostWarns},
		"error":       {func(s *LastReport) { s.Report.Complaint = "disk full" }, ReasonHostWarns},
		"unreachable": {func(s *LastReport) { s.At = 0 }, ReasonHostSilent},
		"old report":  {func(s *LastReport) { s.At, s.due = now.Add(-10*time.Second), now }, ReasonHostSilent},
	} {
		for i := range r.Members {
			w := Watch{Seen: [2]LastReport{{Heard: true, At: now}, {Heard: true, At: now}}}
			c.change(&w.Seen[i])
			got := ReasonNone
			if bad := CheckNoWarnings(r, w, now); bad != nil {
				got = bad.Reason
			}
			if got != c.want {
				t.Errorf("%s, host %d: %q, want %q", name, i, got, c.want)
			}
		}
	}
}

func TestZeroLossIsUnknown(t *testing.T) {
	if l := (loss{}); l.isProved() || l.describe(&Record{}) == "" {
		t.Error("a forgotten case would claim that nothing is lost")
	}
}
