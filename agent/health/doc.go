// Package health finds out what the agent knows of its host: it polls the database, probes the partner's database and
// the state disk, measures replication lag, and collects the agent's own warnings.
//
// It decides nothing. Observations go to the agent's loop as events of package lease.
//
// # Host counters
//
// The package reads Linux's counters for a host's disks, CPUs, processes, cgroups and TCP connections, and probes
// disks with synced writes and direct reads of an unnamed file. Package hosthealth judges the readings.
//
// Only [HostCounters.FindDisk] and the goroutine of a probe touch a file system that may hang. All else reads /proc and
// /sys. What cannot be read is reported as absent, which is also all that other operating systems get.
package health
