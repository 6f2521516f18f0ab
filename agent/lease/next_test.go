package lease_test

import (
	"reflect"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// ticksToSettle is how many ticks at one instant may have an effect after an event. The real agent delivers as
// many.
const ticksToSettle = 3

// tickUntilIdle ticks at one instant until nothing happens, then checks that no tick before Next has an effect.
// An agent that sleeps until Next therefore misses nothing.
func tickUntilIdle(t interface {
	Helper()
	Fatalf(format string, args ...any)
}, s lease.State, now lease.Instant) {
	t.Helper()
	for n := 0; ; n++ {
		next, acts := lease.Step(s, lease.Tick{}, now)
		if len(acts) == 0 && reflect.DeepEqual(next, s) {
			break
		}
		if n == ticksToSettle {
			t.Fatalf("after %d ticks another one still does %v", n, acts)
		}
		s = next
	}
	until := s.Next(now)
	if until <= now {
		t.Fatalf("Next is %v ago", now.Sub(until))
	}
	last := min(until.Add(-1), now.Add(time.Hour))
	for _, at := range []lease.Instant{now.Add(last.Sub(now) / 2), last} {
		if next, acts := lease.Step(s, lease.Tick{}, at); len(acts) > 0 || !reflect.DeepEqual(next, s) {
			t.Fatalf("a tick after %v does %v, and Next was to come after %v; from\n%+v\nto\n%+v", at.Sub(now), acts,
				until.Sub(now), s, next)
		}
	}
}
