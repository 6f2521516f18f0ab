//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A copy's position comes from its binlog. If only the data directory or only the binlog was reverted, or crash
// recovery was incomplete (recovery.go), the contents of the tables are unknown: the copy passes no mark (rule R27),
// and rejoins by a clone.

// stampInterval is the time between two stamps of a server that accepts writes or replicates.
const stampInterval = time.Second

// advanceStamps only logs a failure, because a full disk must not keep a server from starting.
func (e *Engine) advanceStamps(ctx context.Context) {
	err := e.inst.AdvanceStamps()
	if reported := e.stampFailed.Swap(err != nil); err != nil && !reported {
		e.log.WarnContext(ctx, "cannot write the disks' stamps; the revert of only one disk may go unnoticed",
			slog.Any("error", err))
	}
}

// observeStamps keeps the stamps current, and withdraws the position of a copy whose disks do not match.
func (e *Engine) observeStamps(ctx context.Context, state *engine.State) {
	primary := state.Role == engine.RolePrimary
	if (primary || state.Following) && !e.unpaired.Load() {
		e.stamps.Latest(ctx, background.Check[struct{}]{
			Subject: state.Run, Interval: stampInterval, Timeout: syncTimeout, Start: e.tasks.Until(nil),
			Run: func(ctx context.Context) struct{} {
				e.advanceStamps(ctx)
				return struct{}{}
			},
		})
	}
	if primary {
		return
	}
	if err := e.inst.CheckStamps(); err != nil {
		state.History = nil
		state.Position = engine.Position{}
		state.Replayed = engine.Position{}
		state.Following = false
		if e.inst.ReadMeta().Role == instance.WasMirror {
			state.NotPromotable = cmp.Or(state.NotPromotable, err.Error()+e.acceptLossAdvice())
		} else if errors.Is(err, instance.ErrBinlogReverted) {
			warn(state, warning.BinlogIncomplete.With(err.Error(), "this host may have rows that no other host has, so do "+
				"not delete its data; to choose which copy to keep, see docs/engines/mariadb.md, A corrupt binlog"))
		}
	}
}

// removeObsoleteStamps accepts a restored backup whose binlog an operator has reset. An empty binlog claims nothing
// that the tables lack.
func (e *Engine) removeObsoleteStamps(ctx context.Context) error {
	if e.inst.ReadMeta().Role != "" || !errors.Is(e.inst.CheckStamps(), instance.ErrDataReverted) {
		return nil
	}
	logged, _, err := e.adminConn.GTIDState(ctx)
	if err != nil || len(logged) > 0 {
		return err
	}
	return e.inst.RemoveStamps()
}

// checkDisks refuses to promote a copy whose disks do not match. A forced failover overrules that for a former primary
// by voiding the mark.
func (e *Engine) checkDisks() error {
	err := e.inst.CheckStamps()
	switch was := e.inst.ReadMeta(); {
	case err == nil, e.inst.LossAccepted(was):
	case !e.currentPeer().Mark.IsZero():
		return fmt.Errorf("%w: %w", engine.ErrOlder, err)
	case was.Role == instance.WasMirror:
		return fmt.Errorf("%w%s", err, e.acceptLossAdvice())
	}
	return nil
}

// reconcileDisks gives a copy that is promoted despite such a mismatch an empty binlog, like a restored backup's.
// Otherwise standbys with other rows would find their position in it, and rejoin without a clone.
func (e *Engine) reconcileDisks(ctx context.Context, p *promotion) error {
	mismatch := e.inst.CheckStamps()
	if mismatch == nil {
		return nil
	}
	if err := e.checkDisks(); err != nil { // Again, because some mismatches are known only once the server runs.
		return err
	}
	if p.serving && errors.Is(mismatch, instance.ErrBinlogReverted) {
		return fmt.Errorf("%w; stop the server, so that the agent can reset its binlog", mismatch)
	}
	if !p.serving {
		if err := e.saveBinlog(ctx); err != nil {
			return fmt.Errorf("save the binlog, which does not match the tables: %w", err)
		}
		// A dump thread that has reconnected during the reset would stay on a deleted file.
		if err := errors.Join(e.replaceBinlog(ctx, mismatch), e.killAllDumps(ctx)); err != nil {
			return err
		}
	}
	return e.inst.RemoveStamps()
}

// replaceBinlog empties the binlog. If the tables are ahead, the new binlog keeps the old GTIDs; otherwise the standbys
// would report all their transactions as lost. An extra GTID makes every old position count as purged.
func (e *Engine) replaceBinlog(ctx context.Context, mismatch error) error {
	if !errors.Is(mismatch, instance.ErrBinlogReverted) {
		return e.deleteBinlog(ctx)
	}
	logged, _, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	state := fmt.Sprintf("%v,0-%s-%d", logged, conf.NewServerID(), logged.End()[0].Sequence+1)
	if state, err = e.inst.KeepBinlogState(strings.TrimPrefix(state, ",")); err != nil {
		return fmt.Errorf("save the binlog's GTIDs before its reset: %w", err)
	}
	if err := e.deleteBinlog(ctx); err != nil {
		return err
	}
	return e.execWithoutReaders(ctx, "set global gtid_binlog_state = ?", state)
}

func (e *Engine) killAllDumps(ctx context.Context) error {
	all, err := e.adminConn.ProcessList(ctx)
	return errors.Join(err, killDumps(ctx, e.adminConn, all, func(string) bool { return true }))
}

// saveBinlog puts the binlog's files into a new directory. They may be a commit's only copy (rule R28).
func (e *Engine) saveBinlog(ctx context.Context) error {
	base := e.inst.ReadMeta().Binlog
	files, err := binlog.Files(base)
	if err != nil {
		return err
	}
	prefix := base
	if filesys.SameFile(filepath.Dir(base), e.cfg.DataDir) { // The server would take the directory for a database.
		prefix = e.cfg.DataDir + ".binlog"
	}
	dir := prefix + strings.TrimPrefix(e.siblingDirs().AsideName(), e.cfg.DataDir)
	e.log.WarnContext(ctx, "saving and resetting the binlog, which does not match the tables",
		slog.String("directory", dir))
	return e.keepFiles(files, dir, linkOrMove)
}
