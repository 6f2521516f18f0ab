package timing

import "time"

// This file decides when a host reports to the witness. It is the first of the two load controls; package
// workqueue is the second. The leader sets one [ReportInterval] for all hosts, and each agent keeps a [Schedule].
//
// Leases are safe at any interval, because a host that reports less often only holds fewer of them. Rule R17,
// however, depends on this package. The witness reserves a host's name for its incumbent until one lease after
// the announced interval. A host that reported later than it had announced could lose its name to a copy while it
// still serves.
//
// The package is pure, so the agent, the simulation and the benchmark run the same code.
//
// The interval follows the host count, not the load, so it cannot oscillate and a new leader knows it. Each host
// announces its own interval, so releases can mix. Mirrors keep a second session too, or thousands of them would need a
// handshake just when a site is lost.

const (
	// intervalPerHost keeps a quiet witness at about 700 reports a second, up to MaxReportInterval.
	intervalPerHost = 1500 * time.Microsecond
	// fullRateHosts is the largest fleet in which every host reports at its policy's heartbeat interval.
	fullRateHosts = 500
	// MaxReportInterval bounds how old the witness's picture of a healthy host can be.
	MaxReportInterval = 15 * time.Second
)

// ReportInterval returns the report interval for this many hosts. Zero means the heartbeat interval of each pair's
// policy.
func ReportInterval(hosts int) time.Duration {
	if hosts <= fullRateHosts {
		return 0
	}
	return ClampInterval(time.Duration(hosts) * intervalPerHost)
}

// ClampInterval bounds an interval that a peer has sent.
func ClampInterval(interval time.Duration) time.Duration {
	return min(max(interval, 0), MaxReportInterval)
}
