package vote

import "time"

// Timeout is corosync's quorum.device.timeout, for which corosync keeps the vote of a dead client. All other durations
// follow from it.
type Timeout time.Duration

// The client limits its echo interval to between 1 s and 120 s, so only within these bounds does that interval tell the
// timeout.
const (
	MinTimeout     = Timeout(1250 * time.Millisecond)
	MaxTimeout     = Timeout(2 * time.Minute)
	DefaultTimeout = Timeout(3 * time.Second)
)

// TimeoutForEcho returns the timeout of a client that sends echo requests at the given interval.
func TimeoutForEcho(interval time.Duration) Timeout { return Timeout(interval * 5 / 4) }

// EchoInterval is how often the client sends an echo request. It drops its vote if the previous one is unanswered.
func (t Timeout) EchoInterval() time.Duration { return time.Duration(t) * 4 / 5 }

// Lease is how long a vote lasts without the witness.
func (t Timeout) Lease() time.Duration { return 2 * t.EchoInterval() }

// ReportInterval is how often an agent reports. It leaves most of a lease for an election.
func (t Timeout) ReportInterval() time.Duration { return t.Lease() / 6 }

// Guard is the safety margin for clock drift and scheduling delays.
func (t Timeout) Guard() time.Duration { return time.Duration(t) / 6 }

// Overrun is how long corosync may count a vote after its lease has expired. If the agent freezes at the last moment,
// the client needs two echo intervals to notice; if the client is killed just then, corosync needs the timeout.
func (t Timeout) Overrun() time.Duration { return 2*t.EchoInterval() + time.Duration(t) }

// String formats the timeout as a duration.
func (t Timeout) String() string { return time.Duration(t).String() }
