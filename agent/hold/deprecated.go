package hold

import "time"

// Standing is the part of a host's state in one pair that determines its heartbeat interval.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
type Standing struct {
	Serves bool // the host is the primary, or about to be
	Calm   bool // see Report.Calm
	Rests  bool // the witness relies on the primary's reports about this mirror
}

// Pace returns the interval between a host's heartbeats. slower is the slowdown that the witness requests, in
// percent; it is capped so that no lease is lost. owed is how long a response has been outstanding. A late
// witness is overloaded, so a calm host then retries no sooner than at its normal interval.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
func (t Timing) Pace(slower int, owed time.Duration, s Standing) time.Duration {
	pause := min(t.Heartbeat+t.Heartbeat*time.Duration(slower)/100, t.maxInterval(s))
	if owed > 0 {
		again := t.thirdOfLease() * 9 / 10 // slightly early, so that the response to the third attempt arrives in time
		if s.Calm {
			again = max(again, min(pause, t.Lease))
		}
		pause = max(again, pause/2, min(owed/2, t.Lease))
	}
	if slower > 0 { // see InStep
		pause = pause.Truncate(alignInterval)
	}
	return max(t.Heartbeat, pause)
}

// alignInterval divides the heartbeat interval of every profile.
const alignInterval = 100 * time.Millisecond

// InStep shortens a pause that starts at from, so that it ends on a full tenth of a second of the wall clock.
// Heartbeats of hosts with synchronized clocks then arrive in batches, which saves the node wake-ups. A wrong or
// jumping clock makes one heartbeat slightly early and none late. Without a slowdown, the pause is unchanged.
//
// Deprecated: agents no longer align their heartbeats.
func InStep(pause time.Duration, from time.Time, slower int) time.Duration {
	if slower == 0 || pause%alignInterval != 0 {
		return pause
	}
	return pause - from.Sub(from.Truncate(alignInterval))
}

func (t Timing) thirdOfLease() time.Duration { return (t.Lease - t.Guard) / 3 }

// maxInterval returns the longest safe heartbeat interval. Two consecutive lost heartbeats must not stop a
// primary. A calm primary keeps its lease if responses take less than two fifths of a lease, and a calm mirror
// reports once per lease. A mirror that is not calm is about to be needed, and reports sooner.
func (t Timing) maxInterval(s Standing) time.Duration {
	switch {
	case s.Serves && !s.Calm:
		return t.thirdOfLease()
	case s.Serves:
		return (t.Lease - t.Guard) * 3 / 5
	case !s.Calm:
		return (t.Lease - t.Guard) / 2
	case s.Rests:
		return min(t.Lease*5/2, maxRestInterval)
	default:
		return min(t.Lease*3/5, maxRestInterval)
	}
}

// maxRestInterval leaves time for another heartbeat before the witness frees a silent host's name, after 10 s.
const maxRestInterval = 7500 * time.Millisecond

// Pace returns this host's current heartbeat interval. A host that is about to serve counts as serving, because
// it needs its lease just as much.
//
// Deprecated: agents follow the leader's report interval; see [State.Urgent].
func (s *State) Pace(slower int, rest bool, owed time.Duration, now Instant) time.Duration {
	standing := Standing{Serves: s.isServing(now) || s.isPrimary(), Calm: !s.Urgent(now), Rests: rest}
	return s.File.Timing.Pace(slower, owed, standing)
}

// Look is the former name of [Observation].
//
// Deprecated: use [Observation].
type Look = Observation

// Says is the former name of [PartnerMessage].
//
// Deprecated: use [PartnerMessage].
type Says = PartnerMessage

// Says is the former name of [State.PartnerMessage].
//
// Deprecated: use [State.PartnerMessage].
func (s State) Says() PartnerMessage { return s.PartnerMessage() }

// WitnessSays is the former name of [WitnessResponse].
//
// Deprecated: use [WitnessResponse].
type WitnessSays = WitnessResponse

// PartnerAsked is the former name of [PartnerRequest].
//
// Deprecated: use [PartnerRequest].
type PartnerAsked = PartnerRequest

// PartnerAnswered is the former name of [PartnerResponse].
//
// Deprecated: use [PartnerResponse].
type PartnerAnswered = PartnerResponse

// EngineSeen is the former name of [EngineObserved].
//
// Deprecated: use [EngineObserved].
type EngineSeen = EngineObserved

// EngineSilent is the former name of [ObservationFailed].
//
// Deprecated: use [ObservationFailed].
type EngineSilent = ObservationFailed

// Prepares is the former name of [HandOverProgress].
//
// Deprecated: use [HandOverProgress].
type Prepares = HandOverProgress

// Ask is the former name of [Order].
//
// Deprecated: use [Order].
type Ask = Order

// AskNothing is the former name of [OrderNone].
//
// Deprecated: use [OrderNone].
const AskNothing = OrderNone

// AskHandOver is the former name of [OrderHandOver].
//
// Deprecated: use [OrderHandOver].
const AskHandOver = OrderHandOver

// AskRelease is the former name of [OrderRelease].
//
// Deprecated: use [OrderRelease].
const AskRelease = OrderRelease

// AskWithhold is the former name of [OrderWithhold].
//
// Deprecated: use [OrderWithhold].
const AskWithhold = OrderWithhold

// AskUnmanage is the former name of [OrderUnmanage].
//
// Deprecated: use [OrderUnmanage].
const AskUnmanage = OrderUnmanage
