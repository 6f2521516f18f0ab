package mirroring

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// holdTimeout is how long HoldCommits waits for databases that are about to be synchronized.
const holdTimeout = 5 * time.Second

// HoldCommits makes commits wait for the mirror's disk, and returns nil only when every database is SYNCHRONIZED
// with SAFETY FULL. It fails if PARTNER TIMEOUT could expire before an isolated primary is fenced.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	return e.Perform(ctx, "hold commits", func(ctx context.Context) error {
		e.notePeer(peer)
		l, err := e.poll(ctx)
		if err != nil {
			return err
		}
		if err := e.checkSystemID(l, peer); err != nil {
			return err
		}
		if err := checkHoldable(l, e.longestLease()); err != nil {
			return err
		}
		for _, d := range l.unit {
			if d.Safety == sqlserver.SafetyIsFull {
				continue
			}
			if err := e.applyChange(ctx, e.Client, setSafetyFull(d.Database)); err != nil {
				return fmt.Errorf("set SAFETY FULL for %s: %w", d.Database, err)
			}
			e.Log.InfoContext(ctx, "commits wait for the mirror from now on", "database", d.Database)
		}
		l, held, err := sqlserver.Until(ctx, e.poll, holdTimeout, func(l snapshot) bool { return l.all(holdsCommits) })
		if err != nil {
			return err
		}
		if !held {
			return fmt.Errorf("not synchronized yet: %s", joinNames(l.namesWhere(func(d database) bool {
				return !holdsCommits(d)
			})))
		}
		if err := e.memory.Save(); err != nil {
			return err
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.held = l.run
		return nil
	})
}

// holdsCommits reports whether the database acknowledges commits only after the mirror has hardened them.
func holdsCommits(d database) bool { return d.isPrincipal() && d.isSynchronous() && !hasWitness(d) }

// checkHoldable rejects settings and states in which synchronous commit cannot be guaranteed.
func checkHoldable(l snapshot, lease time.Duration) error {
	if len(l.unit) == 0 {
		return errors.New("no database of this instance is mirrored")
	}
	for _, d := range l.unit {
		switch {
		case !d.mirrored:
			return fmt.Errorf("%s is not mirrored: set up mirroring, or take it out of the agent's configuration", d.Database)
		case !d.isPrincipal():
			return fmt.Errorf("%s is not principal here", d.Database)
		case d.isInaccessible():
			return fmt.Errorf("%s is %s: read SQL Server's error log", d.Database, d.DatabaseState)
		case d.delaysDurability():
			return errDelayed(d)
		case hasWitness(d):
			return fmt.Errorf("%s has a SQL Server witness, %s, and would fail over by itself: run ALTER DATABASE [%s] SET "+
				"WITNESS OFF, or use the engine sqlserver-rescue, which leaves the decision to that witness",
				d.Database, d.Witness, d.Database)
		case lease+fenceTime >= d.Timeout:
			return fmt.Errorf("%s stops waiting for its mirror after %v (PARTNER TIMEOUT), and a primary that is cut off is "+
				"fenced only after %v (lease %v, fence %v): run ALTER DATABASE [%s] SET PARTNER TIMEOUT %d, or choose a "+
				"shorter lease", d.Database, d.Timeout, lease+fenceTime, lease, fenceTime, d.Database, partnerTimeoutFor(lease))
		}
	}
	return nil
}

func errDelayed(d database) error {
	return fmt.Errorf("%s has DELAYED_DURABILITY = FORCED, so its commits do not wait for the mirror: run %s", d.Database,
		alterStatements([]string{d.Database}, "DELAYED_DURABILITY = DISABLED"))
}

// partnerTimeoutFor returns a suitable PARTNER TIMEOUT for a lease, in seconds, and at least SQL Server's default.
func partnerTimeoutFor(lease time.Duration) int {
	const least = 10
	return max(least, int((2*(lease+fenceTime)+time.Second-1)/time.Second))
}

// ReleaseCommits lets the primary commit without the mirror. It sends no statement: a principal does that by
// itself once its mirror disconnects, and keeps waiting for a connected mirror.
func (e *Engine) ReleaseCommits(ctx context.Context) error {
	return e.Perform(ctx, "release commits", func(ctx context.Context) error { return e.releasePlan.Run(ctx, snapshot{}) })
}

// newReleasePlan has one step, which needs no login. Its check uses the latest snapshot.
func (e *Engine) newReleasePlan() *supervisor.Plan[snapshot] {
	return supervisor.NewPlan(supervisor.Release,
		supervisor.Required("run_alone", checkRunsAlone, func(context.Context, snapshot) error {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.held = ""
			return nil
		}))
}

// checkRunsAlone fails if SQL Server would stop accepting writes when it loses the mirror.
func checkRunsAlone(_ context.Context, l snapshot) error {
	needQuorum := l.namesWhere(func(d database) bool {
		return hasWitness(d) && d.WitnessState != sqlserver.WitnessConnected
	})
	if len(needQuorum) == 0 {
		return nil
	}
	return supervisor.WithCommand(fmt.Errorf("%s would lose quorum: SQL Server's own witness is set and not connected",
		joinNames(needQuorum)), "remove that witness", alterStatements(needQuorum, "WITNESS OFF"))
}

// LetGo deletes the engine's state and leaves the sessions unchanged: a principal keeps accepting writes, also
// after a restart.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.Perform(ctx, "let go", func(ctx context.Context) error {
		if err := e.restoreEndpoint(ctx); err != nil {
			return err
		}
		e.mu.Lock()
		e.held = ""
		e.handed = ""
		e.mu.Unlock()
		return e.memory.Forget()
	})
}
