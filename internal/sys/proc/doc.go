// Package proc handles what concerns this process and its machine: priority, signals, the VM generation, and quoting
// for a shell.
//
// The agent's CPU priority stays above that of everything it starts. Where no cgroup separates them,
// each session of a database competes with the agent by itself: against 600, nice -10 is worth 1.5 % of a core, which
// loses leases, and nice -20 is worth 13 %.
//
// That is best effort, and has an effect only on Linux.
package proc
