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
			l.sendReport("b", brokeGlass)
			l.after(time.Second)
			l.sendReport("a", func(r *pair.Report) { r.Serving, r.Sole, r.Engine.Primary = false, true, true }, test.change)
			l.tickFor(l.r.Policy.Lease)
			l.wantEpoch(test.want, 1001)
		})
	}
}

// TestBreakGlassHeadsABacklog resumes a stalled leader, which reads of an old break glass before the primary's reports.
func TestBreakGlassHeadsABacklog(t *testing.T) {
	l := formedLeader(t)
	l.after(time.Minute)
	l.sendReport("b", brokeGlass)
	l.sendReport("a")
	l.wantEpoch("a", 1)
	l.after(time.Second)
	l.sendReport("a")
	l.wantEpoch("a", 1001)
}

// TestBreakGlassAndEarlierTerm has an agent without challenges, whose reports were queued under an earlier leader.
func TestBreakGlassAndEarlierTerm(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("b", brokeGlass)
	l.after(time.Second)
	l.sendReport("a", func(r *pair.Report) { r.TermHeard = l.w.Term - 1 })
	l.tickFor(3 * l.r.Policy.Lease)
	l.wantEpoch("b", 1001)
}

func brokeGlass(r *pair.Report) { r.Override, r.Epoch, r.EpochPrimary = true, 1000, string(r.Host) }

// echoing makes a report that of an agent that supports challenges, and has last received this one.
func echoing(challenge pair.Instant) func(*pair.Report) {
	return func(r *pair.Report) { r.Incarnation, r.Challenge = "boot", uint64(challenge) }
}

// tickFor lets time pass on a leader that is not stalled.
func (l *leader) tickFor(d time.Duration) {
	for end := l.now.Add(d); l.now < end; l.tick() {
		l.after(10 * ms)
	}
}

// TestBreakGlassAndSlowBacklog reads the queued reports of a lost primary for much longer than a lease.
func TestBreakGlassAndSlowBacklog(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("b", brokeGlass)
	for range 20 {
		l.tickFor(time.Second)
		l.sendReport("a", echoing(0))
	}
	l.tickFor(2 * l.r.Policy.Lease)
	l.wantEpoch("b", 1001)
}

// TestBreakGlassAndStalledLeader resumes a leader whose timers fire before it reads the running primary's reports.
func TestBreakGlassAndStalledLeader(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("b", brokeGlass)
	for range 5 {
		l.after(time.Minute)
		l.tickFor(time.Second)
		l.sendReport("a", echoing(0))
	}
	l.wantEpoch("a", 1)
	answer := l.confirmHeartbeat("a", l.now)
	if answer.Mute || answer.Lease > 0 {
		t.Fatalf("the primary needs the challenge, and must get no lease: %+v", answer)
	}
	l.sendReport("a", echoing(answer.Challenge))
	l.wantEpoch("a", 1001)
}

// TestBreakGlassKeepsStoppedPrimaryClosed boots the exposed primary early. An answer would open its database.
func TestBreakGlassKeepsStoppedPrimaryClosed(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("b", brokeGlass)
	l.sendReport("a", echoing(0), func(r *pair.Report) { r.Serving = false })
	if answer := l.confirmHeartbeat("a", l.now); !answer.Mute {
		t.Fatalf("answered with %+v", answer)
	}
}

// TestBreakGlassAndStalledNewLeader stalls the leader while the primary's first report is not due yet.
func TestBreakGlassAndStalledNewLeader(t *testing.T) {
	l := formedLeader(t)
	l.w = pair.NewWatchWithInterval(l.r, l.term, l.now, 10*time.Second)
	l.sendReport("b", brokeGlass)
	l.tickFor(5 * time.Second)
	l.after(time.Minute)
	l.tick()
	l.wantEpoch("a", 1)
}

// TestSecondBreakGlassNeedsANewEcho reverts b during its first break glass, so that the second has the same epoch.
func TestSecondBreakGlassNeedsANewEcho(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("a", echoing(0))
	l.sendReport("b", brokeGlass)
	l.sendReport("b")
	l.sendReport("a", echoing(l.confirmHeartbeat("a", l.now).Challenge))
	l.after(time.Second)
	l.sendReport("b", brokeGlass)
	l.tickFor(2 * l.r.Policy.Lease)
	l.wantEpoch("b", 1001)
}

func TestBreakGlassWaitsForARestart(t *testing.T) {
	l := formedLeader(t)
	l.sendReport("b", brokeGlass)
	l.r.Procedure = &pair.Procedure{Kind: pair.KindRestart, Step: pair.StepRestart, Target: "a", Run: "1"}
	for range 10 {
		l.sendReport("a", func(r *pair.Report) { r.Serving, r.Sole = false, true })
		l.tickFor(time.Second)
	}
	l.sendReport("a")
	l.wantEpoch("a", 1001)
}
