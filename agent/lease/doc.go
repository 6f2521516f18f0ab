// Package lease is the hosts' half of the failover protocol; witnessd/pair is the witness's half. For one pair it
// decides whether this host may accept writes, until when, and what its database should do next. [Step] is a pure
// function. The agent that calls it owns the clock, the epoch file, the connections and the engine.
//
// Time is passed in as an [Instant] of the host's boot-time clock, which keeps counting during suspend. The
// caller must execute the returned actions in order, and a [Save] must be on disk before the next action starts
// (rule R7). The rules are listed in docs/internals/rules.md.
//
// A primary holds leases from two sources, the witness and its mirror, and either is sufficient. On the mirror's
// side, the lease is called a promise: the mirror will not serve before it expires. A start is one run of the
// agent's process. [State.ServeUntil] is the place to begin reading.
//
// The package does not fence. It passes a deadline to the fence ([Renew]), and the fence enforces that deadline
// even if this code never runs again.
package lease
