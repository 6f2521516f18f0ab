//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
)

// readinessWarnings returns the latest result of the dry runs that the instance's role may need, and starts the next
// round.
func (e *Engine) readinessWarnings(ctx context.Context, r *process.Run, state *engine.State) []engine.Warning {
	primary := state.Role == engine.RolePrimary
	attached := state.Mirror.Attached
	// Progress towards readiness invalidates the cached result, and so does a suspected kill.
	subject := fmt.Sprint(r.ID, primary, attached, state.Following, e.dataLossRisk() == "", e.spaceWaits.lastKill())
	return e.monitor.Warnings(ctx, subject, e.tasks.Until(r.Gone), func(ctx context.Context) []engine.Warning {
		suspect := e.suspectBinlogWarnings()
		e.prepareForEmergency(ctx)
		if !primary {
			return slices.Concat(suspect, e.promotePlan.Check(ctx, &promotion{run: r}), e.startWarnings(ctx),
				e.settingWarnings(ctx, r, false))
		}
		list := slices.Concat(suspect, e.releasePlan.Check(ctx, r), e.settingWarnings(ctx, r, true))
		if !attached { // There is no mirror to hand over to, which the pair's status already shows.
			return append(list, e.startWarnings(ctx)...)
		}
		return append(list, e.handoverPlan.Check(ctx, &handover{run: r})...)
	})
}

// prepareForEmergency does in advance what an emergency might be unable to do. The checks report what is still missing.
func (e *Engine) prepareForEmergency(ctx context.Context) {
	if e.inst.ReadMeta().Role == "" {
		return // The instance has not been a primary or a mirror yet.
	}
	if e.inst.ReadMeta().Started == "" { // An earlier release has started the server.
		if err := e.recordBinlogPath(ctx); err != nil {
			e.log.DebugContext(ctx, "recording the paths of the logs failed", slog.Any("error", err))
		}
	}
	if err := errors.Join(e.inst.ReserveMeta(), e.inst.CloseGate(ctx)); err != nil {
		e.log.DebugContext(ctx, "preparing for emergencies failed", slog.Any("error", err))
	}
}

// startWarnings reports option files with which the server could not start. A running server can still be promoted.
func (e *Engine) startWarnings(ctx context.Context) []engine.Warning {
	if err := e.inst.CheckStartable(ctx, e.checkConn); err != nil {
		return []engine.Warning{warning.OptionFilesInvalid.If(errors.Is(err, supervisor.ErrCannotStart)).With(
			err.Error(), instance.FixOptions)}
	}
	return nil
}

// checkFailed returns the warning for a failed query that readiness depends on.
func checkFailed(kind *warning.Kind, what string, err error) engine.Warning {
	return kind.With(fmt.Sprintf("%s could not be checked: %v", what, err), "")
}

// Statements that prove a privilege and change nothing: the server checks the privilege first, and then rejects the
// argument. Setting a variable to its own value instead could undo a concurrent change.
const (
	trySemiSync = "set global rpl_semi_sync_master_enabled = 'dry run'"
	tryReadOnly = "set global read_only = 'dry run'"
	tryServerID = "set global server_id = 'dry run'"
	trySyncLog  = "set global sync_binlog = 'dry run'"
	tryInnoDB   = "set global innodb_flush_log_at_trx_commit = 'dry run'"
	tryApplier  = "set global slave_net_timeout = 'dry run'" // REPLICATION SLAVE ADMIN, as STOP SLAVE needs it
	tryKill     = "set global max_connections = 'dry run'"   // CONNECTION ADMIN, as KILL needs it
	tryReload   = "reset slave 'witness dry run'"
)

// checkAllowed fails unless the session that acts in an emergency has the privileges for the statements. A connection
// keeps its global privileges, so each statement is tried once per connection. An earlier check of the
// round must have called CheckConnected for the session.
func (e *Engine) checkAllowed(ctx context.Context, statements ...string) error {
	connection := e.adminConn.ConnectionKey()
	for _, text := range statements {
		if tried, _ := e.allowed.Load(text); tried == connection {
			continue
		}
		err := e.adminConn.TryPrivileges(ctx, text)
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			return supervisor.WithRemedy(err, "grant ALL PRIVILEGES to the agent's account, "+e.cfg.User)
		}
		e.allowed.Store(text, connection)
	}
	return nil
}

// minFreeSpace is the free space, in bytes, that the server needs to keep writing to a directory.
const minFreeSpace = 1 << 20

// checkDirectory fails unless the server could create and extend files in dir. what names the directory's use.
func (e *Engine) checkDirectory(what, dir string) error {
	if err := e.user.CheckWritable(dir); err != nil {
		return supervisor.WithRemedy(fmt.Errorf("%s: %w", what, err), "correct its permissions, or remount it")
	}
	if err := dbuser.CheckFreeSpace(dir, minFreeSpace); err != nil {
		return supervisor.WithRemedy(fmt.Errorf("%s: %w", what, err), "free some space")
	}
	return nil
}

// checkDirectories checks every directory in which a commit may have to write.
func (e *Engine) checkDirectories(ctx context.Context) error {
	found, err := e.checkConn.QueryRow(ctx, "select @@global.log_bin_basename as log, @@global.tmpdir as tmp")
	if err != nil {
		return err
	}
	if err := e.checkDirectory("the data directory", e.cfg.DataDir); err != nil {
		return fmt.Errorf("%w, and %w", err, supervisor.ErrCannotStart)
	}
	if err := e.checkDirectory("the binary log", filepath.Dir(e.inst.Resolve(found["log"]))); err != nil {
		return fmt.Errorf("%w, and %w", err, supervisor.ErrCannotStart)
	}
	for dir := range strings.SplitSeq(found["tmp"], ":") {
		dir = e.inst.Resolve(dir)
		if err := e.checkDirectory("tmpdir", dir); err != nil {
			return err
		}
		if err := e.user.ProbeFileSystem(dir); err != nil { // Only large transactions use it.
			return supervisor.WithRemedy(fmt.Errorf("tmpdir: %w", err), "repair or remount its file system")
		}
	}
	return nil
}
