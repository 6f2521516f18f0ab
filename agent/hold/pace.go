package hold

import "time"

// Pace is how long a host waits from one heartbeat to the next. The witness may ask for them to come slower by so
// many percent, as far as the host has room for that. One that has owed an answer for a while has too much to do, and
// whoever goes on asking gives it more.
func (t Timing) Pace(slower int, owed, room time.Duration) time.Duration {
	pause := min(t.Heartbeat+t.Heartbeat*time.Duration(slower)/100, room)
	if owed > 0 { // a little sooner, so that the answer to the third comes in time
		pause = max(t.third()*9/10, pause/2, min(owed/2, t.Lease))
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
func InStep(pause time.Duration, from time.Time, slower int) time.Duration {
	if slower == 0 || pause%stride != 0 {
		return pause
	}
	return pause - from.Sub(from.Truncate(stride))
}

func (t Timing) third() time.Duration { return (t.Lease - t.Guard) / 3 }

// Room is how long a host can do without a heartbeat. Two lost ones in a row end no service, as by every policy. After
// one a primary whose mirror vouches for it still has its lease, and a mirror is still heard once in each. One that
// does not hear its primary is about to be needed. The others may rest for longer if the witness takes their
// primaries' word for them.
func (t Timing) Room(serves, hearsPartner, rest bool) time.Duration {
	switch {
	case serves && !hearsPartner:
		return t.third()
	case serves:
		return (t.Lease - t.Guard) * 3 / 5
	case !hearsPartner:
		return (t.Lease - t.Guard) / 2
	case rest:
		return min(t.Lease*5/2, longestRest)
	default:
		return min(t.Lease*3/5, longestRest)
	}
}

// longestRest leaves room for another heartbeat before the witness gives a silent host's name away, after 10 s.
const longestRest = 7500 * time.Millisecond

// Pace is that of this host now. A primary's mirror has to vouch for it for a while yet. One that is about to serve
// needs its lease as much as one that does.
func (s *State) Pace(slower int, rest bool, owed time.Duration, now Instant) time.Duration {
	t, serves, hears := s.File.Timing, s.serving(now) || s.primary(), s.hearsPartner(now)
	if serves {
		hears = s.partnerLease.Sub(now) > t.Lease/2
	}
	return t.Pace(slower, owed, t.Room(serves, hears, rest))
}
