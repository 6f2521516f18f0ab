package hosthealth

import (
	"slices"
	"time"
)

// A disk is sick if it gets little done while it is busy. Latency, utilization and pressure do not tell: a bulk load
// makes a healthy disk look worse by all three.

const (
	// maxDiskInterval is the longest time between two readings that counts. After a longer one the agent or its whole
	// machine was paused, which says nothing about the disk.
	maxDiskInterval = 5 * time.Second
	// suspectDelay is how long a disk must look sick to be DiskSuspect.
	suspectDelay = 3 * time.Second
	// recoveryDelay is how long a sick disk must be seen to serve requests promptly.
	recoveryDelay = 15 * time.Second
	// pageSize converts a limit in bytes to one in requests.
	pageSize = 8 << 10
)

// Work counts completed requests.
type Work struct{ Requests, Bytes uint64 }

// DiskReading has a disk's counters, which only grow until they are reset.
type DiskReading struct {
	At time.Duration // on a monotonic clock
	Work
	Busy     time.Duration // with a request in flight
	Waited   time.Duration // the sum of the durations of completed requests
	InFlight bool
	// Shared has the counters of the devices that carry this disk's requests together with others', such as the disk
	// under a partition. They are needed only while [DiskTracker.IsInDoubt].
	Shared []Work
	// PendingProbe identifies the agent's own request that has yet to complete; 0: none.
	PendingProbe uint64
	// MaxIOPS and MaxBytesPerSecond are the limits of the database's cgroup on this disk; 0: none. Requests wait for
	// these before they reach the disk, so its counters do not show the wait.
	MaxIOPS, MaxBytesPerSecond uint64
}

// Probe is what the agent should ask of a disk, so that there is something to observe.
type Probe uint8

// The kinds of probe.
const (
	NoProbe     Probe = iota
	SingleProbe       // one write and one read
	BurstProbe        // a series of them, because a throttled disk serves the first few promptly
)

// service is how a disk served requests between two readings.
type service uint8

const (
	unobserved service = iota
	prompt
	saturated // requests waited, because much got done
	slow
	stalled
)

// DiskTracker judges one disk. The zero value knows nothing, and uses the default limits.
type DiskTracker struct {
	Limits Limits

	state   Disk
	last    DiskReading
	started bool
	capped  bool

	bad         time.Duration // spent slow or stalled, less what good service has made up for
	good        time.Duration // of good service since the last bad one
	stalled     time.Duration // without a break
	idle        time.Duration // since the last completed request
	isSaturated bool          // in the last interval, requests waited because much got done
	isLight     bool          // the database left the disk mostly unused in the last interval
}

// State returns the disk's condition.
func (t *DiskTracker) State() Disk {
	if !t.state.IsSick() && t.bad >= suspectDelay {
		return DiskSuspect
	}
	return t.state
}

// IsSaturated reports whether the disk is busy and gets much done, so that a flush is slow but will end.
func (t *DiskTracker) IsSaturated() bool { return t.isSaturated }

// IsCapped reports whether a cgroup's limit alone makes the disk slow.
func (t *DiskTracker) IsCapped() bool { return t.capped }

// IsInDoubt reports whether the disk needs close observation.
func (t *DiskTracker) IsInDoubt() bool { return t.state != DiskWell || t.bad > 0 }

// ChooseProbe returns the probe that is due. A disk that is well gets one when it has been idle for idleTimeout. One
// that the database keeps busy gets none, which would only take from the little that it delivers.
func (t *DiskTracker) ChooseProbe(idleTimeout time.Duration) Probe {
	switch {
	case t.IsInDoubt() && t.isLight:
		return BurstProbe
	case t.idle >= idleTimeout, t.idle > 0 && t.last.InFlight:
		return SingleProbe
	}
	return NoProbe
}

// Add takes the next reading, about a second after the last.
func (t *DiskTracker) Add(r DiskReading) {
	before := t.last
	elapsed := r.At - t.last.At
	isComparable := t.started && elapsed > 0 && elapsed <= maxDiskInterval && r.follows(before)
	t.last = r
	t.started = true
	t.isSaturated = false
	if !isComparable {
		return
	}
	limits := t.Limits.withDefaults()
	t.capped = limits.isCapped(r)
	t.idle += elapsed
	if r.Requests > before.Requests {
		t.idle = 0
	}
	t.isLight = t.idle > 0 || min(r.Busy-before.Busy, r.Waited-before.Waited) < elapsed/4
	t.isSaturated = limits.isEnough(r.since(before.Work), elapsed) && r.Busy-before.Busy >= elapsed*3/4
	t.record(limits.classifyService(before, r), elapsed, limits.DiskTimeout)
}

// record updates the state. An idle disk keeps its state: it has not recovered because nothing is asked of it.
func (t *DiskTracker) record(s service, elapsed, timeout time.Duration) {
	t.stalled += elapsed
	if s != stalled {
		t.stalled = 0
	}
	switch s {
	case unobserved:
		if t.bad > 0 && !t.state.IsSick() && t.idle >= recoveryDelay {
			// The probes fail, so nothing else would end the suspicion.
			t.state = DiskUnknown
			t.bad = 0
		}
		return
	case slow, stalled:
		t.bad = min(t.bad+elapsed, timeout)
		t.good = 0
	case prompt:
		t.bad = max(t.bad-2*elapsed, 0)
		t.good = t.good + elapsed
	case saturated: // This is weak evidence of a recovery: a disk with a high latency still copies files quickly.
		t.bad = max(t.bad-2*elapsed, 0)
		t.good = t.good + elapsed/4
	}
	switch {
	case t.stalled >= timeout:
		t.state = DiskHung
	case t.bad >= timeout, t.state.IsSick() && t.good < recoveryDelay:
		t.state = DiskSlow
	case t.bad == 0:
		t.state = DiskWell
	}
}

// follows reports whether no counter was reset or has wrapped around.
func (r DiskReading) follows(before DiskReading) bool {
	return r.Work.follows(before.Work) && r.Busy >= before.Busy && r.Waited >= before.Waited
}

func (w Work) follows(before Work) bool {
	return w.Requests >= before.Requests && w.Bytes >= before.Bytes
}

func (w Work) since(before Work) Work {
	if !w.follows(before) {
		return Work{}
	}
	return Work{w.Requests - before.Requests, w.Bytes - before.Bytes}
}

func (l Limits) classifyService(before, r DiskReading) service {
	elapsed := r.At - before.At
	done := r.since(before.Work)
	// Some drivers lose count of their requests in flight, and then look busy forever. So only completed requests and
	// the agent's own probe prove that anything has waited.
	waited := r.Waited - before.Waited
	busy := min(r.Busy-before.Busy, waited, elapsed)
	isProbeStuck := r.PendingProbe != 0 && r.PendingProbe == before.PendingProbe
	switch {
	case l.isEnough(done, waited) && !isProbeStuck && !l.isCapped(r):
		return prompt
	case l.isCapped(r) && done.Requests > 0:
		return slow
	case l.isEnough(done, elapsed), l.isSharedBusy(before, r) && (done.Requests > 0 || isProbeStuck):
		return saturated
	case isProbeStuck && done.Requests == 0:
		return stalled
	case isProbeStuck:
		return slow
	case done.Requests == 0:
		return unobserved
	case l.isEnough(done, busy):
		return prompt
	case busy >= elapsed/2, !l.isEnough(done, busy/2): // If it is mostly idle, only half the limits are too little.
		return slow
	}
	return saturated
}

// isEnough reports whether a disk that is well may take so long for the work.
func (l Limits) isEnough(w Work, took time.Duration) bool {
	return w.Requests > 0 && (float64(w.Requests) >= float64(l.DiskMinIOPS)*took.Seconds() ||
		float64(w.Bytes) >= float64(l.DiskMinMBPerSecond)*1e6*took.Seconds())
}

// isSharedBusy reports whether the work of others explains why the disk's own requests wait.
func (l Limits) isSharedBusy(before, r DiskReading) bool {
	if len(before.Shared) != len(r.Shared) {
		return false
	}
	for i, w := range r.Shared {
		if l.isEnough(w.since(before.Shared[i]), r.At-before.At) {
			return true
		}
	}
	return false
}

func (l Limits) isCapped(r DiskReading) bool {
	caps := []float64{float64(r.MaxIOPS), float64(r.MaxBytesPerSecond) / pageSize}
	return slices.ContainsFunc(caps, func(iops float64) bool { return iops > 0 && iops < float64(l.DiskMinIOPS) })
}
