package hold

import "time"

// Standing is what the pace of a host's heartbeats depends on in one pair.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
type Standing struct {
	Serves bool // it is the primary, or about to be
	Calm   bool // see Report.Calm
	Rests  bool // the witness takes its primary's word for it
}

// Pace is how long a host waits from one heartbeat to the next. The witness may ask for them to come slower by so
// many percent, as far as the host has room for that. One that has owed an answer for a while has too much to do, and
// whoever goes on asking gives it more. So a calm host asks no sooner than it would have anyway.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
func (t Timing) Pace(slower int, owed time.Duration, s Standing) time.Duration {
	pause := min(t.Heartbeat+t.Heartbeat*time.Duration(slower)/100, t.room(s))
	if owed > 0 {
		again := t.third() * 9 / 10 // a little sooner, so that the answer to the third comes in time
		if s.Calm {
			again = max(again, min(pause, t.Lease))
		}
		pause = max(again, pause/2, min(owed/2, t.Lease))
	}
	if slower > 0 { // see InStep
		pause = pause.Truncate(stride)
	}
	return max(t.Heartbeat, pause)
}

// stride is what the pauses of all profiles are multiples of.
const stride = 100 * time.Millisecond

// InStep shortens a pause that begins at a time of day, so that it ends on a full tenth of a second. The heartbeats of
// hosts whose clocks agree then come in batches: waking up for each costs a node more than answering it. A clock that
// is wrong, or jumps, makes one heartbeat a little early and none late. Hosts that are too few to be slowed down
// keep their own rhythm.
//
// Deprecated: agents no longer align their heartbeats.
func InStep(pause time.Duration, from time.Time, slower int) time.Duration {
	if slower == 0 || pause%stride != 0 {
		return pause
	}
	return pause - from.Sub(from.Truncate(stride))
}

func (t Timing) third() time.Duration { return (t.Lease - t.Guard) / 3 }

// room is how long a host can do without a heartbeat. Two lost ones in a row end no service, as by every policy. A
// calm primary keeps its lease if its answers come within two fifths of one, and a mirror is heard once in each. One
// that is not calm is about to be needed.
func (t Timing) room(s Standing) time.Duration {
	switch {
	case s.Serves && !s.Calm:
		return t.third()
	case s.Serves:
		return (t.Lease - t.Guard) * 3 / 5
	case !s.Calm:
		return (t.Lease - t.Guard) / 2
	case s.Rests:
		return min(t.Lease*5/2, longestRest)
	default:
		return min(t.Lease*3/5, longestRest)
	}
}

// longestRest leaves room for another heartbeat before the witness gives a silent host's name away, after 10 s.
const longestRest = 7500 * time.Millisecond

// Pace is that of this host now. One that is about to serve needs its lease as much as one that does.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
func (s *State) Pace(slower int, rest bool, owed time.Duration, now Instant) time.Duration {
	standing := Standing{Serves: s.serving(now) || s.primary(), Calm: !s.Urgent(now), Rests: rest}
	return s.File.Timing.Pace(slower, owed, standing)
}
