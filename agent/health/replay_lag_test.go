package health

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

func atSecond(n uint64) lease.Instant { return lease.Instant(time.Duration(n) * time.Second) }

// primaryAt returns a serving primary's message with a position that is one second old.
func primaryAt(timeline, position uint64) lease.PartnerMessage {
	return lease.PartnerMessage{
		Serving: true, EngineAge: time.Second, Engine: lease.Observation{Timeline: timeline, Position: position},
	}
}

func copyAt(timeline, position uint64) *lease.Observation {
	return &lease.Observation{Role: lease.RoleMirror, Timeline: timeline, Position: position, Replayed: position}
}

func TestReplayLag(t *testing.T) {
	var l replayLag
	check := func(when string, e *lease.Observation, replayed, missing uint64) {
		t.Helper()
		if r, m := l.advanceReplay(e), l.findMissing(e); r != atSecond(replayed) || m != atSecond(missing) {
			t.Errorf("%s: replayed until %v and missing since %v, want %d s and %d s", when, r.Sub(0), m.Sub(0), replayed,
				missing)
		}
	}
	l.addResponse(primaryAt(1, 100), atSecond(10), atSecond(12))
	check("before the first position", copyAt(1, 99), 0, 12)
	check("at it", copyAt(1, 100), 9, 0)
	l.addResponse(primaryAt(1, 100), atSecond(20), atSecond(22))
	check("idle primary", copyAt(1, 100), 19, 0)
	check("replay starts again from an earlier position", copyAt(1, 50), 0, 12)
	check("stopped", &lease.Observation{}, 0, 0)

	fenced, older := primaryAt(1, 100), primaryAt(1, 100)
	fenced.Serving, older.EngineAge = false, 0
	l.addResponse(fenced, atSecond(30), atSecond(30))
	l.addResponse(older, atSecond(30), atSecond(30))
	check("responses that prove nothing", copyAt(1, 100), 19, 0)

	l.addResponse(primaryAt(1, 300), atSecond(40), atSecond(42))
	check("behind", copyAt(1, 150), 19, 42)
	l.addResponse(primaryAt(2, 200), atSecond(50), atSecond(52))
	check("ahead of a new primary, on the old timeline", copyAt(1, 300), 19, 0)
	check("on the new timeline", copyAt(2, 200), 49, 0)
}

// MariaDB picks a random timeline at each start of the primary.
func TestLagAfterAChangeToALowerTimeline(t *testing.T) {
	var l replayLag
	l.addResponse(primaryAt(900, 100), atSecond(10), atSecond(10))
	l.addResponse(primaryAt(900, 200), atSecond(20), atSecond(20))
	l.addResponse(primaryAt(7, 300), atSecond(30), atSecond(30))
	ahead := l
	if got := ahead.advanceReplay(copyAt(900, 300)); got != atSecond(19) {
		t.Errorf("a copy on the former timeline has replayed until %v, want 19s", got.Sub(0))
	}
	if got := l.advanceReplay(copyAt(7, 300)); got != atSecond(29) {
		t.Errorf("a copy that has caught up has replayed until %v, want 29s", got.Sub(0))
	}
}

func TestLagOfADelayedReplica(t *testing.T) {
	const delay = 3600 // seconds, in each of which the primary writes one byte
	var l replayLag
	for n := uint64(delay); n < 5*delay; n++ {
		l.addResponse(primaryAt(1, n-1), atSecond(n), atSecond(n))
		lag := atSecond(n).Sub(l.advanceReplay(copyAt(1, n-delay)))
		if n >= 2*delay && (lag < time.Hour || lag > time.Hour*101/100) || len(l.samples) > maxPrimarySamples {
			t.Fatalf("at %d s: a lag of %v, with %d samples", n, lag, len(l.samples))
		}
	}
}
