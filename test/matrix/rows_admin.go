package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// adminRows returns manual operations by administrators.
func adminRows() []row {
	return []row{
		{
			flag: "switchover-paused", name: "switchover of a paused pair", limit: switchLimit, busy: switchBusy,
			decision: takesOver("roles swap; the pair stays paused"),
			inject: func(ctx context.Context, r *run) error {
				return r.whilePaused(ctx, func() error { return r.runCommand(ctx, "switchover") })
			},
		},
		{
			flag: "maintenance", name: "pair paused, the primary's server stopped by pg_ctl for 15 s, then resumed",
			decision: decision{
				text: "the server stays down while paused; writes resume afterwards", epoch: either,
				right: anyRight, service: anyService,
			},
			inject: runMaintenance,
		},
		{
			flag: "restore-elsewhere", name: "base backup of the primary restored on another machine",
			decision: staysArmed("no impact; the copy accepts writes or reports what blocks them"),
			inject:   restoreElsewhere,
		},
		{
			flag: "archive-whole", name: "two switchovers of a second pair under load; archiving takes 1 s per file",
			decision: decision{
				text:  "an earlier backup recovers every row from the archive",
				epoch: stays, right: leased, service: anyService,
			},
			inject: archiveWhole,
		},
	}
}

// whilePaused does something while the pair is paused.
func (r *run) whilePaused(ctx context.Context, do func() error) error {
	if err := r.runCommand(ctx, "pause"); err != nil {
		return err
	}
	if err := clock.Sleep(ctx, 4*time.Second); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	r.markRepaired()
	return r.runCommand(ctx, "resume")
}

func runMaintenance(ctx context.Context, r *run) error {
	return r.whilePaused(ctx, func() error {
		if err := r.primary.StopServer(ctx); err != nil {
			return err
		}
		for end := time.Now().Add(15 * time.Second); time.Now().Before(end); {
			if r.primary.HasServer() {
				r.addFailure("the agent started the server while the administrator worked on its files")
				return nil
			}
			if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
				return err
			}
		}
		return nil
	})
}

// restoreElsewhere follows PostgreSQL's manual: it starts the copy, promotes it if necessary, and writes to it.
func restoreElsewhere(ctx context.Context, r *run) error {
	copied, err := r.primary.Backup(ctx, fmt.Sprintf("restored-%d", time.Now().Unix()))
	if err != nil {
		return err
	}
	defer copied.Kill()
	if err := copied.StartServer(ctx); err != nil {
		return err
	}
	if recovering, err := copied.SQL(ctx, "select pg_is_in_recovery()"); err != nil {
		return err
	} else if recovering == "t" {
		if _, err := copied.SQL(ctx, "select pg_promote()"); err != nil {
			return err
		}
	}
	writing, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := copied.SQL(writing, "create table tried (n int)"); err != nil &&
		!strings.Contains(strings.ToLower(err.Error()+copied.ServerLog()), "witness") {
		r.addFailure("the restored server accepts no writes and reports no reason: %v", err)
	}
	return ctx.Err()
}

// archiveWhole uses its own pair, because the archive must exist from the start.
func archiveWhole(ctx context.Context, r *run) error {
	name := fmt.Sprintf("archived-%d", time.Now().Unix())
	pair, err := r.fleet.AddPair(ctx, name, fleet.Setup{Archive: true, ArchiveTakes: time.Second})
	if err != nil {
		return err
	}
	defer func() { _ = r.fleet.Retire(pair) }() // on failure it is removed with the fleet
	if _, err := r.fleet.WaitArmed(ctx, time.Minute, name); err != nil {
		return err
	}
	backup, err := pair.Hosts[0].Backup(ctx, name+"-backup")
	if err != nil {
		return err
	}
	defer backup.Kill()
	clients, err := pair.Run(ctx, pair.Hosts[0], pair.Writers())
	if err != nil {
		return err
	}
	defer clients.Stop()
	for range 2 {
		if err := r.switchFull(ctx, pair); err != nil {
			return err
		}
	}
	clients.Stop()
	primary, _, err := pair.Primary()
	if err != nil {
		return err
	}
	if _, err := primary.SQL(ctx, "select pg_switch_wal()"); err != nil {
		return err
	}
	if err := pair.Replay(ctx, backup); err != nil {
		return err
	}
	missing := 0
	for end := time.Now().Add(40 * time.Second); time.Now().Before(end); {
		if missing, err = clients.Lost(ctx, backup); err == nil && missing == 0 {
			return nil
		}
		if err := clock.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	r.addFailure("a backup that follows the archive alone lacks %d of %d acknowledged rows (%v)", missing,
		len(clients.Answers()), err)
	return nil
}

// switchFull switches a pair over while several full WAL segments wait to be archived.
func (r *run) switchFull(ctx context.Context, pair *fleet.Pair) error {
	primary, _, err := pair.Primary()
	if err != nil {
		return err
	}
	for range 5 {
		if _, err := primary.SQL(ctx, "select pg_switch_wal()"); err != nil {
			return err
		}
		if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	if out, err := r.fleet.Ctl(ctx, "pair", "switchover", pair.Name); err != nil {
		return fmt.Errorf("switchover of %s: %w: %s", pair.Name, err, out)
	}
	_, err = r.fleet.WaitArmed(ctx, time.Minute, pair.Name)
	return err
}
