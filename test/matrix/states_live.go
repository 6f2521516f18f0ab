package main

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// currentRoles returns the current primary and mirror.
func (d *draw) currentRoles(ctx context.Context) (primary, mirror *fleet.Host, err error) {
	p, err := d.fleet.Get(ctx, d.pair.Name)
	if err != nil {
		return nil, nil, err
	}
	a, b := d.pair.Hosts[0], d.pair.Hosts[1]
	if p.GetPrimary() == b.Name {
		return b, a, nil
	}
	return a, b, nil
}

// rebootHost powers a host off for a while.
func rebootHost(ctx context.Context, h *fleet.Host, dark time.Duration) error {
	h.Kill()
	if err := clock.Sleep(ctx, dark); err != nil {
		return err
	}
	return h.Start()
}

// waitSettled gives the pair time to become armed, so that the next state is applied to a recovered pair.
func (d *draw) waitSettled(ctx context.Context) error {
	if err := clock.Sleep(ctx, 2*time.Second); err != nil {
		return err
	}
	_, _ = d.fleet.WaitArmed(ctx, 40*time.Second, d.pair.Name)
	return ctx.Err()
}

// pastStates returns earlier incidents, which also bring pending settings into effect.
func pastStates() []state {
	through := func(flag string, clones int, do func(context.Context, *draw) error) state {
		return state{flag: flag, when: past, clones: clones, apply: func(ctx context.Context, d *draw, _ *fleet.Host) error {
			if err := do(ctx, d); err != nil {
				return err
			}
			return d.waitSettled(ctx)
		}}
	}
	onMirror := func(do func(context.Context, *draw, *fleet.Host) error) func(context.Context, *draw) error {
		return func(ctx context.Context, d *draw) error {
			_, mirror, err := d.currentRoles(ctx)
			if err != nil {
				return err
			}
			return do(ctx, d, mirror)
		}
	}
	return []state{
		through("mirror-rebooted", 0, onMirror(func(ctx context.Context, _ *draw, h *fleet.Host) error {
			return rebootHost(ctx, h, time.Second)
		})),
		through("mirror-away", 0, onMirror(func(ctx context.Context, _ *draw, h *fleet.Host) error {
			return rebootHost(ctx, h, 12*time.Second)
		})),
		through("mirror-wiped", 1, onMirror(func(ctx context.Context, _ *draw, h *fleet.Host) error {
			h.Kill()
			if err := h.Wipe(); err != nil {
				return err
			}
			return h.Start()
		})),
		through("mirror-pid-taken", 0, onMirror(func(ctx context.Context, d *draw, h *fleet.Host) error {
			h.Kill()
			free, err := h.ReusePID()
			if err != nil {
				return err
			}
			d.undo = append(d.undo, free)
			return h.Start()
		})),
		through("agents-restarted", 0, func(ctx context.Context, d *draw) error {
			for _, h := range d.pair.Hosts {
				h.RestartAgent()
				if err := clock.Sleep(ctx, time.Second); err != nil {
					return err
				}
			}
			return nil
		}),
		through("switchover", 0, func(ctx context.Context, d *draw) error {
			// A refused or aborted switchover leaves the pair unchanged, and it is judged as it is.
			_, _ = d.fleet.Ctl(ctx, "pair", "switchover", d.pair.Name, "--accept-warnings")
			return ctx.Err()
		}),
		through("primary-crashed", 0, func(ctx context.Context, d *draw) error {
			primary, _, err := d.currentRoles(ctx)
			if err != nil {
				return err
			}
			return primary.KillDatabase()
		}),
		through("primary-lost", 0, func(ctx context.Context, d *draw) error {
			primary, _, err := d.currentRoles(ctx)
			if err != nil {
				return err
			}
			return rebootHost(ctx, primary, 8*time.Second)
		}),
	}
}

// nowStates returns the states that are active when the primary is lost.
func nowStates() []state {
	const conflict = "replay|session|conflict"
	read := func(flag, sql string) state {
		return state{flag: flag, kind: "readers", when: now, names: conflict,
			apply: func(ctx context.Context, d *draw, _ *fleet.Host) error { return d.startReader(ctx, sql) }}
	}
	return []state{
		read("reader", "begin; select count(*) from report; select pg_sleep(150)"),
		read("dump", "begin isolation level repeatable read read only; select count(*) from report"),
		{flag: "replay-paused", when: now, names: "replay|paused",
			apply: func(ctx context.Context, d *draw, _ *fleet.Host) error {
				return d.atMirror(ctx, "select pg_wal_replay_pause()")
			}},
		{flag: "backlog", when: now, names: "replay|behind",
			apply: func(ctx context.Context, d *draw, _ *fleet.Host) error {
				return d.atPrimary(ctx, "create table bulk as select n, repeat('x', 200) as what from generate_series(1, 400000) n")
			}},
		{flag: "logical-slot", when: now, apply: logicalSlot},
		{flag: "login-hardened", when: now, names: "pg_hba|password|log ?in|refuse", apply: hardenLogin},
		{flag: "connections-taken", kind: "readers", when: now, names: "connection", stops: true, apply: takeConnections},
	}
}

// logicalSlot creates a logical replication slot for a subscriber. Without wal_level = logical there is none.
func logicalSlot(ctx context.Context, d *draw, _ *fleet.Host) error {
	primary, _, err := d.currentRoles(ctx)
	if err != nil {
		return err
	}
	if level, err := primary.SQL(ctx, "show wal_level"); err != nil || level != "logical" {
		return err
	}
	return d.atPrimary(ctx, "select pg_create_logical_replication_slot('reports', 'pgoutput')")
}

// hardenLogin makes local logins require a password, which the agent does not have, and restarts the agent.
func hardenLogin(ctx context.Context, _ *draw, at *fleet.Host) error {
	if err := at.ReplaceInConfig("pg_hba.conf", `(?m)^(local\s.*\s)(peer|trust)\s*$`, "${1}scram-sha-256"); err != nil {
		return err
	}
	if err := at.Reload(); err != nil {
		return err
	}
	at.RestartAgent()
	return clock.Sleep(ctx, 3*time.Second)
}

// takeConnections uses up all connection slots.
func takeConnections(ctx context.Context, d *draw, at *fleet.Host) error {
	for ctx.Err() == nil {
		c, err := at.Session(ctx)
		if err != nil {
			break // all are taken
		}
		d.undo = append(d.undo, func() { _ = c.Conn().Close() })
	}
	return ctx.Err()
}

func (d *draw) atPrimary(ctx context.Context, sql string) error {
	primary, _, err := d.currentRoles(ctx)
	if err != nil {
		return err
	}
	_, err = primary.SQL(ctx, sql)
	return err
}

func (d *draw) atMirror(ctx context.Context, sql string) error {
	_, mirror, err := d.currentRoles(ctx)
	if err != nil {
		return err
	}
	_, err = mirror.SQL(ctx, sql)
	return err
}

// startReader reads a table on the mirror, and then alters that table on the primary.
func (d *draw) startReader(ctx context.Context, sql string) error {
	if err := d.atPrimary(ctx, "create table report as select generate_series(1, 1000) n"); err != nil {
		return err
	}
	if err := clock.Sleep(ctx, time.Second); err != nil {
		return err
	}
	_, mirror, err := d.currentRoles(ctx)
	if err != nil {
		return err
	}
	c, err := mirror.Session(ctx)
	if err != nil {
		return fmt.Errorf("a reader at %s: %w", mirror.Name, err)
	}
	d.undo = append(d.undo, func() { _ = c.Conn().Close() })
	go func() { _, _ = c.Exec(ctx, sql).ReadAll() }() // until it is cancelled
	if err := clock.Sleep(ctx, time.Second); err != nil {
		return err
	}
	return d.atPrimary(ctx, "alter table report add column more int")
}
