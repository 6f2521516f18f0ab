package hold_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

// TestPace has the figures of the profile "default".
func TestPace(t *testing.T) {
	timing := hold.Timing{Heartbeat: 500 * ms, Lease: 3 * time.Second, Guard: 300 * ms}
	for _, test := range []struct {
		what         string
		slower       int
		owed         time.Duration
		mirror, calm bool
		rest         bool
		want         time.Duration
	}{
		{what: "the policy's", want: 500 * ms},
		{what: "slower", slower: 40, want: 700 * ms},
		{what: "with room for two lost ones", slower: 1000, want: 900 * ms},
		{what: "a calm primary", slower: 1000, calm: true, want: 1600 * ms},
		{what: "a mirror without its primary", slower: 1000, mirror: true, want: 1300 * ms},
		{what: "a mirror", slower: 1000, mirror: true, calm: true, want: 1800 * ms},
		{what: "a mirror that may rest", slower: 900, mirror: true, calm: true, rest: true, want: 5 * time.Second},
		{what: "of more hosts", slower: 5000, mirror: true, calm: true, rest: true, want: 7500 * ms},
		{what: "and is about to be needed", slower: 1000, mirror: true, rest: true, want: 1300 * ms},
		{what: "an answer is owed", owed: time.Millisecond, want: 810 * ms},
		{what: "to one of few that is calm", owed: time.Millisecond, calm: true, want: 810 * ms},
		{what: "to one of many", slower: 900, owed: time.Millisecond, want: 800 * ms},
		{what: "to a mirror that rests", slower: 900, owed: ms, mirror: true, calm: true, rest: true, want: 3 * time.Second},
		{what: "to one of many that is calm", slower: 900, owed: time.Millisecond, calm: true, want: 1600 * ms},
		{what: "and two", owed: 1620 * ms, want: 810 * ms},
		{what: "for long", owed: 4 * time.Second, want: 2 * time.Second},
		{what: "forever", owed: time.Hour, calm: true, want: 3 * time.Second},
	} {
		standing := hold.Standing{Serves: !test.mirror, Calm: test.calm, Rests: test.rest}
		if got := timing.Pace(test.slower, test.owed, standing); got != test.want {
			t.Errorf("%s: %v, want %v", test.what, got, test.want)
		}
	}
	for _, p := range []hold.Timing{
		{Heartbeat: 200 * ms, Lease: time.Second, Guard: 250 * ms}, timing,
		{Heartbeat: 2 * time.Second, Lease: 12 * time.Second, Guard: 500 * ms},
	} {
		primary, mirror := hold.Standing{Serves: true}, hold.Standing{}
		if third := p.Pace(1000, 0, primary) + 2*p.Pace(1000, 1, primary); third > (p.Lease-p.Guard)*19/20 {
			t.Errorf("%+v: the next heartbeat after two lost ones comes after %v", p, third)
		}
		if second := p.Pace(1000, 0, mirror) + p.Pace(1000, 1, mirror); second > p.Lease*19/20 {
			t.Errorf("%+v: a mirror's next heartbeat after a lost one comes after %v", p, second)
		}
	}
}

// TestInStep: a pause is aligned to a tenth of a second, but never lengthened. A policy's unaligned interval is
// unchanged.
func TestInStep(t *testing.T) {
	for _, test := range []struct{ pause, past, want time.Duration }{
		{500 * ms, 0, 500 * ms}, {500 * ms, 2 * ms, 498 * ms}, {500 * ms, 399 * ms, 401 * ms},
		{200 * ms, -time.Hour - ms, 101 * ms}, {250 * ms, 30 * ms, 250 * ms}, {50 * ms, 99 * ms, 50 * ms},
	} {
		from := time.Unix(0, 0).Add(test.past)
		if got := hold.InStep(test.pause, from, 0); got != test.pause {
			t.Errorf("%v of one of few hosts becomes %v", test.pause, got)
		}
		if got := hold.InStep(test.pause, from, 900); got != test.want {
			t.Errorf("%v from %v past the second: %v, want %v", test.pause, test.past, got, test.want)
		}
	}
}

// TestCalm: a host stops being calm while there is still time to ask the witness.
func TestCalm(t *testing.T) {
	vouched := func(t *testing.T) *agent { a := leasedPrimary(t); a.partnerGrants(a.now); return a }
	promising := func(t *testing.T) *agent { a := replicatingMirror(t); a.partnerRequests(); return a }
	for name, test := range map[string]struct {
		host func(*testing.T) *agent
		then func(*agent)
	}{
		"the mirror's lease is half over": {vouched, func(a *agent) { a.at(lease / 2) }},
		"commits wait for the mirror":     {vouched, func(a *agent) { a.observeEngine(mirrorDetached) }},
		"a procedure asks something":      {vouched, func(a *agent) { a.witnessResponds(withOrder(hold.OrderRelease)) }},
		"a sole primary's database ends":  {solePrimary, func(a *agent) { a.observeEngine(func(e *hold.Observation) { e.Running = false }) }},
		"a promise ends, the primary has reported later": {promising, func(a *agent) {
			a.at(400 * ms)
			a.partnerGrants(a.now)
			a.at(lease)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a := test.host(t)
			if !a.report().Calm {
				t.Errorf("not calm before: %+v", a.report())
			}
			if test.then(a); a.report().Calm {
				t.Errorf("still calm: %+v", a.report())
			}
		})
	}
}
