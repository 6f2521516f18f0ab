// Package vip keeps virtual IP addresses on the primary's host.
//
// An address is also a timed fence: it has a kernel lifetime that each lease renewal extends, so it expires if
// the agent is killed, frozen or partitioned. The kernel counts whole seconds and checks about once a second, so
// an address may outlive the lease by a second. No client is served then, because the packet filter closes on
// time ([github.com/witnessd/witnessd/agent/fence]).
package vip
