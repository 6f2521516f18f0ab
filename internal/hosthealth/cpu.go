package hosthealth

import "time"

const (
	// minStolenShare is the part of the CPU time that a machine asks for which it must be denied.
	minStolenShare = 1.0 / 3
	// An idle machine waits for its hypervisor about as long as it runs. So the stolen time must also amount to
	// minStolenCPUs, and to minStolenCapacity of all CPUs.
	minStolenCPUs     = 0.2
	minStolenCapacity = 0.02
	// minThrottledShare is the part of its periods in which a cgroup must have used up its quota.
	minThrottledShare = 0.2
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

// QuotaTracker judges whether a cgroup's quota starves the database. The zero value knows nothing, and uses the default
// limits.
type QuotaTracker struct {
	Limits Limits
	lasting
}

// IsLow reports whether a quota, in CPUs, is less than ordinary. Zero is no quota.
func (t *QuotaTracker) IsLow(quota float64) bool {
	return quota > 0 && 100*quota < float64(t.Limits.withDefaults().MinCPUPercent)
}

// Add takes the next interval. throttled is the total length of the periods in which the quota was used up.
func (t *QuotaTracker) Add(quota float64, throttled, elapsed time.Duration) {
	t.add(t.IsLow(quota) && throttled.Seconds() >= minThrottledShare*elapsed.Seconds(), elapsed)
}

// IsThrottled reports whether a low quota is used up steadily.
func (t *QuotaTracker) IsThrottled() bool { return t.present }
