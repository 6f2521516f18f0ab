package main

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// clockRows covers wall-clock steps.
func clockRows() []row {
	var list []row
	for _, step := range []time.Duration{time.Hour, -time.Hour} {
		sign := map[bool]string{true: "forward", false: "back"}[step > 0]
		for _, h := range []struct {
			flag, name string
			which      component
		}{{"primary", "primary's host", thePrimary}, {"mirror", "mirror's host", theMirror}} {
			list = append(list, row{
				flag: fmt.Sprintf("clock-%s-%s", h.flag, sign), name: fmt.Sprintf("clock of the %s 1 h %s for 15 s", h.name, sign),
				limit: clockLimit, lab: lab{Clocks: true}, touches: []component{h.which}, lasts: 15 * time.Second,
				decision: staysArmed("no failover: leases ignore the wall clock; wal_sender_timeout makes the mirror reconnect"),
				fault: onHost(h.which, func(h *fleet.Host) error { return h.StepClock(step) },
					func(h *fleet.Host) error { return h.StepClock(-step) }),
			})
		}
		list = append(list, row{
			flag: "clock-leader-" + sign, name: fmt.Sprintf("clock of the leader node 1 h %s for 15 s", sign),
			limit: unnoticed, lab: lab{Clocks: true}, touches: []component{theWitness}, lasts: 15 * time.Second,
			decision: staysArmed("no impact: leases ignore the wall clock"),
			fault: func(_ context.Context, r *run) (func() error, error) {
				return func() error { return r.leader.StepClock(-step) }, r.leader.StepClock(step)
			},
		})
	}
	return list
}

// diskRows covers disks that are full or refuse writes.
func diskRows() []row {
	disks := lab{Disks: true}
	return []row{
		{
			flag: "disk-full", name: "primary's data disk full for 15 s (WAL on another disk)", lab: disks,
			decision: decision{
				text: "warning, no failover; statements that need space fail", epoch: stays, right: leased,
				service: anyService,
			},
			fault: onHost(thePrimary, (*fleet.Host).FillDisk, (*fleet.Host).FreeDisk), lasts: 15 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "wal-full", name: "primary's WAL disk full for 40 s", lab: disks, limit: 2 * time.Second,
			decision: takesOver("PostgreSQL exits; failover").withDeadline(35 * time.Second),
			fault:    onHost(thePrimary, (*fleet.Host).FillWal, (*fleet.Host).FreeWal), lasts: 40 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "disk-readonly", name: "primary's disk read-only for 20 s, then repaired", lab: disks, limit: 2 * time.Second,
			decision: takesOver("PostgreSQL exits; failover").withDeadline(15 * time.Second),
			fault:    onHost(thePrimary, (*fleet.Host).DiskReadOnly, (*fleet.Host).DiskWritable), lasts: 20 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "disk-full-mirror", name: "mirror's data disk full for 20 s", lab: disks, limit: exposeLimit,
			decision: decision{
				text: "no failover; exposed if the mirror stops acknowledging", epoch: stays, right: anyRight,
				servesWithin: serviceLate,
			},
			fault: onHost(theMirror, (*fleet.Host).FillDisk, (*fleet.Host).FreeDisk), lasts: 20 * time.Second,
			touches: []component{theMirror},
		},
	}
}
