package main

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// hostRows returns crashes and isolation of hosts and databases.
func hostRows() []row {
	return []row{
		{
			flag: "crash", name: "kill -9 of the primary's postmaster", limit: crashLimit, busy: crashBusy, most: crashMost,
			decision: takesOver("the primary steps down; immediate failover"),
			fault:    crashDatabase(thePrimary), lasts: time.Second, touches: []component{thePrimary},
		},
		{
			flag: "crash-mirror", name: "kill -9 of the mirror's postmaster", limit: exposeLimit,
			decision: decision{text: "no failover; exposed if the restart exceeds the mirror timeout",
				epoch: stays, right: anyRight, servesWithin: serviceLate},
			fault: crashDatabase(theMirror), lasts: time.Second, touches: []component{theMirror},
		},
		{
			flag: "host", name: "primary's host powered off for 12 s", limit: hostLimit, busy: hostBusy,
			back:     backLimit,
			decision: takesOver("failover after one lease"),
			fault:    powerCut(thePrimary), lasts: 12 * time.Second, touches: []component{thePrimary},
		},
		{
			flag: "mirror", name: "mirror's host powered off for 10 s", limit: exposeLimit,
			decision: becomesExposed("commits wait for the mirror timeout, then exposed; no failover"),
			fault:    powerCut(theMirror), lasts: 10 * time.Second, touches: []component{theMirror},
		},
		{
			flag: "unplugged", name: "primary's cable pulled for 60 s", limit: hostLimit,
			decision: takesOver("the primary fences itself; failover after one lease"),
			fault:    onHost(thePrimary, (*fleet.Host).Unplug, (*fleet.Host).Plug), lasts: time.Minute,
			touches: []component{thePrimary}, clients: allLocations, check: cutInside,
		},
		{
			flag: "isolated", name: "primary's host isolated for 12 s (packets silently dropped)", limit: hostLimit,
			decision: takesOver("the primary fences itself; failover after one lease"),
			fault:    onHost(thePrimary, (*fleet.Host).CutAll, (*fleet.Host).RestoreAll), lasts: 12 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "isolated-mirror", name: "mirror's host isolated for 10 s", limit: exposeLimit,
			decision: becomesExposed("same as losing the mirror"),
			fault:    onHost(theMirror, (*fleet.Host).CutAll, (*fleet.Host).RestoreAll), lasts: 10 * time.Second,
			touches: []component{theMirror},
		},
		{
			flag: "fast", name: "profile fast: primary's host powered off for 10 s", limit: fastLimit, profile: "fast",
			decision: takesOver("failover after one lease"),
			fault:    powerCut(thePrimary), lasts: 10 * time.Second,
		},
	}
}

// processRows returns faults that suspend and later resume processes.
func processRows() []row {
	const frozen = 40 * time.Second
	return []row{
		{
			flag: "postmaster-stopped", name: "primary's postmaster SIGSTOP for 30 s",
			decision: takesOver("open sessions continue; failover after three leases"),
			fault:    onHost(thePrimary, (*fleet.Host).StopDatabaseMain, (*fleet.Host).ThawDatabaseMain),
			lasts:    30 * time.Second, touches: []component{thePrimary},
		},
		{
			flag: "database-stopped", name: "every process of the primary's database SIGSTOP for 40 s",
			limit: 15 * time.Second,
			decision: takesOver("failover after three leases without a response").
				withDeadline(20 * time.Second),
			fault: onHost(thePrimary, noError((*fleet.Host).FreezeDatabase), noError((*fleet.Host).ThawDatabase)),
			lasts: frozen, touches: []component{thePrimary},
		},
		{
			flag: "freeze", name: "every process of the primary's host SIGSTOP for 40 s", limit: hostLimit,
			decision: takesOver("same as losing the host; it acknowledges nothing after SIGCONT"),
			fault:    onHost(thePrimary, noError((*fleet.Host).Freeze), noError((*fleet.Host).Thaw)), lasts: frozen,
			touches: []component{thePrimary}, clients: allLocations,
		},
		{
			flag: "freeze-mirror", name: "every process of the mirror's host SIGSTOP for 20 s", limit: exposeLimit,
			decision: becomesExposed("same as losing the mirror"),
			fault:    onHost(theMirror, noError((*fleet.Host).Freeze), noError((*fleet.Host).Thaw)), lasts: 20 * time.Second,
			touches: []component{theMirror},
		},
	}
}

// withDeadline sets the deadline for writes to resume.
func (d decision) withDeadline(t time.Duration) decision {
	d.servesWithin = t
	return d
}

func crashDatabase(which component) fault { return onHost(which, (*fleet.Host).KillDatabase, nil) }

func powerCut(which component) fault {
	return func(ctx context.Context, r *run) (func() error, error) {
		h, other := r.host(which), r.host(r.partner(which))
		h.Kill()
		return func() error { return errors.Join(h.Start(), other.Resume(ctx)) }, nil
	}
}
