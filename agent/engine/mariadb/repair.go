//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Every failed attempt to resume goes to the ladder of package supervisor. MariaDB has no rung between resuming and
// cloning: each start includes the crash recovery. The server's log explains a failure, and decides nothing.

// copyFault is a failure that may lie in the copy. It does if findObstacle finds nothing else.
type copyFault struct {
	error
	needsClone bool // another attempt would only repeat it
	inCatalog  bool // the check has found it, so applying more transactions is no progress
	mayLackKey bool // the wrong encryption key has the same effect, and would have it on a clone
}

func (f *copyFault) Unwrap() error { return f.error }

// stableUptime is how long a server must have run for its crash to be a new incident.
const stableUptime = 10 * time.Minute

// incident is the state of a standby's repair. Only the call that holds the turn uses the fields that are not atomic.
type incident struct {
	// A damaged server may accept logins and even replicate before it aborts, as when InnoDB purges its undo logs. So
	// exits have a ladder of their own, which a successful attempt does not reset.
	exits, replication supervisor.RepairLadder

	run   *process.Run // the last that this agent has started, until its end has been judged
	ready time.Time    // when run first accepted a session; zero if it has not

	settings datadir.StartSettings // A reset keeps them.

	fenced    atomic.Pointer[process.Run] // the last run that Fence has killed
	crashLoop atomic.Pointer[crashLoop]

	// Tests replace these.
	now              func() time.Time
	idleStartTimeout time.Duration
}

// crashLoop is the last rung of incident.exits. Follow cannot report it, because every start may succeed.
type crashLoop struct {
	at  time.Time
	err error
}

// reset starts both ladders afresh.
func (in *incident) reset() {
	in.exits = supervisor.RepairLadder{}
	in.replication = supervisor.RepairLadder{}
	in.run = nil
	in.crashLoop.Store(nil)
}

// hasCrashed reports whether a server that this agent started has ended by itself. SIGKILL comes from an operator or
// from the kernel, for lack of memory.
func hasCrashed(r *process.Run) bool {
	return r != nil && !r.Alive() && !r.Asked.Load() &&
		!slices.Contains([]string{"", "exit status 0", "signal: killed", "signal: terminated"}, r.ExitStatus)
}

// follow tries to resume, and climbs the ladder if that fails.
func (f *rejoin) follow(ctx context.Context) error {
	f.stopDeferred(ctx)
	if err := f.recordDeparture(); err != nil {
		return err
	}
	err := f.resume(ctx)
	switch {
	case err == nil:
		f.incident.replication = supervisor.RepairLadder{}
		return nil
	case ctx.Err() != nil, f.cloneFailed, errors.Is(err, engine.ErrForeign), errors.Is(err, engine.ErrKeepsCommits):
		return err
	case f.primarySilent:
		f.incident.replication = supervisor.RepairLadder{}
		return err
	}
	if errors.Is(err, sqlconn.ErrNotReady) { // The session may have noticed an exit before the watcher.
		_, _ = f.findServer()
	}
	ladder := &f.incident.replication
	if exit := f.takeExit(); exit != nil {
		ladder = &f.incident.exits
		err = exit
	} else if errors.Is(err, errStartHangs) {
		ladder = &f.incident.exits
	}
	switch rung, advice := f.climb(ctx, ladder, err); rung {
	case supervisor.RepairClone:
		return f.cloneAsRepair(ctx, err)
	case supervisor.RepairOperator:
		return advice
	default:
		return err
	}
}

// takeExit returns a fault if the last run has crashed or hung soon after its start. It judges each run once.
func (f *rejoin) takeExit() error {
	in := &f.incident
	was := f.inst.ReadMeta()
	r := in.run
	ready := in.ready
	if r == nil || r.Alive() {
		return nil
	}
	in.run = nil
	// The agent fences a standby that hangs. One that has passed its check was probably stopped by its host.
	hung := in.fenced.Load() == r && was.Role == instance.WasMirror && was.Unchecked
	switch {
	case !ready.IsZero() && clock.Since(ready) > stableUptime:
	case hasCrashed(r):
		return &copyFault{error: fmt.Errorf("the server exited at or soon after its start (%s): %s", r.ExitStatus,
			f.startupErrors())}
	case hung && !ready.IsZero():
		return &copyFault{error: errors.New("the server stopped responding soon after its start")}
	}
	in.exits = supervisor.RepairLadder{}
	in.crashLoop.Store(nil)
	return nil
}

// judgeLastExit climbs the ladder for a server that has ended since the last attempt, and returns the fault if that
// calls for a clone. Otherwise the server is started again.
func (f *rejoin) judgeLastExit(ctx context.Context) error {
	exit := f.takeExit()
	if exit == nil {
		return nil
	}
	switch rung, advice := f.climb(ctx, &f.incident.exits, exit); rung {
	case supervisor.RepairClone:
		return exit
	case supervisor.RepairOperator:
		f.incident.crashLoop.Store(&crashLoop{at: clock.Now(), err: advice})
	default:
	}
	return nil
}

// climb records a failed attempt. advice is the error for the last rung.
func (f *rejoin) climb(
	ctx context.Context, ladder *supervisor.RepairLadder, cause error,
) (_ supervisor.RepairStep, advice error) {
	a := supervisor.RepairAttempt{MayClone: f.cfg.Rejoin.AllowClone && f.cloneHistory().MayRepair()}
	found, isFault := errors.AsType[*copyFault](cause)
	if !isFault {
		// The server has rejected one of the rejoin's statements, which it does if a system table is damaged.
		found = &copyFault{}
		isFault = sqlconn.IsLasting(cause) && !isDenied(cause)
	}
	if isFault {
		obstacle := f.findObstacle(ctx, found)
		a.CopyAtFault = obstacle == nil
		if errors.Is(obstacle, instance.ErrTrialFailed) {
			cause = obstacle // It has the server's errors, which cause would repeat.
		} else if obstacle != nil {
			cause = fmt.Errorf("%w; %w", cause, obstacle)
		}
	}
	if a.CopyAtFault && !a.MayClone {
		cause = supervisor.ExplainNoClone(cause, f.cfg.Rejoin.AllowClone)
	}
	if found.needsClone {
		a.Needs = supervisor.RepairClone
	}
	// A server that keeps crashing is of no use, whatever it applies meanwhile.
	if ladder == &f.incident.replication && !found.inCatalog {
		quick, cancel := context.WithTimeout(ctx, quickQueryTimeout)
		defer cancel()
		applied, _ := f.adminConn.AppliedPosition(quick) // The server may be stopped.
		a.Reached = applied.ToEngine().Offset
	}
	a.Ended = f.incident.now()
	return ladder.Climb(a), a.AskOperator(cause)
}

// isDenied reports whether an account lacks a privilege.
func isDenied(err error) bool {
	return sqlconn.HasCode(err, sqlconn.CodeNoPrivilege, sqlconn.CodeTableDenied, sqlconn.CodeDatabaseDenied)
}

// cloneAsRepair replaces a copy that does not work.
func (f *rejoin) cloneAsRepair(ctx context.Context, cause error) error {
	r, _ := f.findServer() // The metadata identifies a copy that has been in a pair.
	if err := f.checkSystemID(ctx, r); err != nil {
		return err
	}
	f.isRepair = true
	err := f.clone(ctx, engine.OneLine(cause.Error()))
	explained := errors.Is(err, engine.ErrNeedsClone) || errors.Is(err, engine.ErrKeepsCommits)
	if f.cloneFailed && !explained && ctx.Err() == nil {
		return fmt.Errorf("%w: %w; but %w", engine.ErrNeedsClone, cause, err)
	}
	return err
}

// observeRepair reports a standby that has not proved itself.
func (e *Engine) observeRepair(ctx context.Context, r *process.Run, state *engine.State) {
	e.observeCheck(ctx, r, state)
	loop := e.incident.crashLoop.Load()
	if loop == nil || state.Role == engine.RolePrimary || clock.Since(loop.at) > stableUptime {
		return
	}
	remedy := "fix that cause"
	if errors.Is(loop.err, engine.ErrNeedsClone) {
		remedy = "check the disks of both hosts, and then run witnessctl pair reclone for this host"
	}
	warn(state, warning.StandbyKeepsCrashing.With(engine.OneLine(loop.err.Error()), remedy))
}
