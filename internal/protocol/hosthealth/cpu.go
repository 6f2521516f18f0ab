package hosthealth

import "time"

const (
	// minStolenShare is the part of the CPU time that a machine asks for which it must be denied.
	minStolenShare = 1.0 / 3
	// An idle machine waits for its hypervisor about as long as it runs. So the stolen time must also amount to
	// minStolenCPUs, and to minStolenCapacity of all CPUs.
	minStolenCPUs     = 0.2
	minStolenCapacity = 0.02
	// minDeniedShare is the part of the time for which one of the database's tasks must wait although CPUs are idle.
	minDeniedShare = 0.05
)

// CPUTime is how all of a machine's CPUs spent an interval.
type CPUTime struct{ Used, Stolen, Idle time.Duration }

// StealTracker judges whether a hypervisor withholds the CPUs. The zero value knows nothing.
type StealTracker struct{ lasting }

// Add takes the next interval.
func (t *StealTracker) Add(c CPUTime, elapsed time.Duration) {
	stolen := c.Stolen.Seconds()
	t.add(stolen >= minStolenShare*(c.Used+c.Stolen).Seconds() && stolen >= minStolenCPUs*elapsed.Seconds() &&
		stolen >= minStolenCapacity*(c.Used+c.Stolen+c.Idle).Seconds(), elapsed)
}

// IsStolen reports whether much CPU time is stolen steadily.
func (t *StealTracker) IsStolen() bool { return t.present }

// Scheduling is how a database's tasks (its processes and threads) were scheduled during an interval. The zero value
// claims nothing.
type Scheduling struct {
	Used time.Duration // CPU time of all tasks together
	// LongestWait is the most that one task has waited for a CPU. A sum would not do: it is large on a healthy host too,
	// if many sessions wake up at once.
	LongestWait time.Duration
	Idle        time.Duration // the mean of the CPUs that the tasks may use
}

// ThrottleTracker judges whether the database is kept from idle CPUs, as by a cgroup's quota. The zero value knows
// nothing, and uses the default limits.
type ThrottleTracker struct {
	Limits Limits
	lasting
}

// Add takes the next interval. On a host that is only busy, a task waits no longer than the CPUs are in use.
func (t *ThrottleTracker) Add(s Scheduling, elapsed time.Duration) {
	busy := max(elapsed-s.Idle, 0)
	isDenied := (s.LongestWait - busy).Seconds() >= minDeniedShare*elapsed.Seconds()
	getsLittle := 100*s.Used.Seconds() < float64(t.Limits.withDefaults().MinCPUPercent)*elapsed.Seconds()
	t.add(s.Idle > 0 && isDenied && getsLittle, elapsed)
}

// IsInDoubt reports whether the database was throttled recently, so that all its tasks need observation.
func (t *ThrottleTracker) IsInDoubt() bool { return t.score > 0 }

// IsThrottled reports whether the database is throttled steadily.
func (t *ThrottleTracker) IsThrottled() bool { return t.present }
