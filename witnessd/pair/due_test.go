package pair_test

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// tickEarly advances time to before the next deadline, and checks that a tick does nothing.
func (c *oracle) tickEarly(t *rapid.T) {
	c.step(pair.Tick{})
	c.step(pair.Tick{}) // the first one may have asked for something, such as the fence
	due := pair.Due(c.r, c.w, c.now)
	if due <= c.now {
		t.Fatalf("due %v ago", c.now.Sub(due))
	}
	last := min(due-1, c.now.Add(time.Hour))
	early := pair.Instant(rapid.Int64Range(int64(c.now), int64(last)).Draw(t, "early"))
	for _, at := range []pair.Instant{early, last} {
		if w, acts := pair.Step(c.r, c.w, pair.Tick{}, at); len(acts) > 0 || !reflect.DeepEqual(w, c.w) {
			t.Fatalf("%v before anything is due: %+v\n%+v\n%+v", due.Sub(at), acts, c.w, w)
		}
	}
}

// TestNothingHappensBeforeItIsDue checks that no tick before Due has an effect.
func TestNothingHappensBeforeItIsDue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newNotebook(t)
		if rapid.Bool().Draw(t, "restored") {
			c.r = applied(c.r, pair.Restore{Generation: 1})
			c.w = pair.NewWatch(c.r, c.term, c.now)
		}
		moves := c.randomActions()
		moves["early"] = func(t *rapid.T) { c.t = t; c.tickEarly(t) }
		moves["shared"] = func(t *rapid.T) {
			c.t = t
			c.step(pair.AdminCall{Token: 1, Request: pair.CommandRequest{Body: pair.Share{Settings: []pair.Setting{{Name: "a", Value: "1"}}}}})
		}
		t.Repeat(moves)
	})
}
