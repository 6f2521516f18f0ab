package pair_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestBreakGlassAgainstAStuckPrimary(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*pair.Report)
		want   pair.HostID
	}{
		"has the only copy of its commits": {func(*pair.Report) {}, "a"},
		"commits wait for the mirror":      {func(r *pair.Report) { r.Sole, r.Engine.Commits = false, "held" }, "b"},
		"its agent has restarted":          {func(r *pair.Report) { r.Sole = false }, "a"},
		"older than the pair":              {func(r *pair.Report) { r.LacksMark = true }, "b"},
		"stopped or starting":              {func(r *pair.Report) { r.Engine.Primary = false }, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			l := formedLeader(t)
			l.sendReport("b", func(r *pair.Report) { r.Override, r.Epoch, r.EpochPrimary = true, 1000, "b" })
			l.after(time.Second)
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Sole, r.Engine.Primary = false, true, true }, test.change)
			l.wantEpoch(test.want, 1001)
		})
	}
}

// TestBreakGlassHeadsABacklog resumes a stalled leader, which reads of an old break glass before the primary's reports.
func TestBreakGlassHeadsABacklog(t *testing.T) {
	l := formedLeader(t)
	l.after(time.Minute)
	l.sendReport("b", func(r *pair.Report) { r.Override, r.Epoch, r.EpochPrimary = true, 1000, "b" })
	l.sendReport("a")
	l.wantEpoch("a", 1)
	l.after(time.Second)
	l.sendReport("a")
	l.wantEpoch("a", 1001)
}
