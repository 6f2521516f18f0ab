//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// errInconsistent means that a standby's files may not match its position after a power loss.
var errInconsistent = errors.New("this copy's files cannot be trusted after the reboot")

// hasDurability reports whether a standby syncs its files as its role and mirror_sync say.
func (e *Engine) hasDurability(n instance.Meta) bool {
	async, _ := e.wantedRole()
	if e.acknowledgesFromDisk(async) {
		return n.Boot == "" || n.CatchingUp
	}
	return n.Boot != "" && !n.CatchingUp
}

// acknowledgesFromDisk reports whether a standby must sync a commit first. A replica acknowledges none, and could not
// keep up with a primary that does not wait for it.
func (e *Engine) acknowledgesFromDisk(async bool) bool { return !async && e.cfg.MirrorSync == SyncDisk }

// applyDurability applies mirror_sync to a standby. One that need not sync what it receives does not sync what it
// applies either, so that it can keep up with many writers. A promotion restores syncing before the first commit.
func (f *rejoin) applyDurability(ctx context.Context) error {
	f.relay.catchUp.mu.Lock()
	defer f.relay.catchUp.mu.Unlock()
	if f.acknowledgesFromDisk(f.peer.Async) {
		f.relay.catchUp.rounds.Expire() // It may be far behind.
		return f.syncEveryWrite(ctx, f.adminConn)
	}
	boot, err := process.BootID()
	if err != nil {
		return err
	}
	// Record the boot first: after a power loss, the logs may not match the tables.
	if err := f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Boot = boot
		n.CatchingUp = false
	}); err != nil {
		return err
	}
	err = f.adminConn.ExecAll(ctx, "set global sync_relay_log = "+conf.SyncRelayLog(SyncMemory),
		"set global sync_binlog = 0", "set global innodb_flush_log_at_trx_commit = 2")
	if err != nil {
		return err
	}
	return f.adminConn.SetCatchingUp(ctx, false)
}

// syncEveryWrite makes a mirror sync what it receives and applies, and syncs what it has already.
func (e *Engine) syncEveryWrite(ctx context.Context, s *sqlconn.Session) error {
	err := s.ExecAll(ctx, "set global sync_relay_log = "+conf.SyncRelayLog(SyncDisk), "set global sync_binlog = 1",
		"set global innodb_flush_log_at_trx_commit = 1")
	if err != nil {
		return err
	}
	if err := e.syncRelaxedWrites(ctx, s); err != nil {
		return err
	}
	return s.SetCatchingUp(ctx, false)
}

// syncRelaxedWrites syncs what the server wrote with relaxed durability, and then clears the record of that.
func (e *Engine) syncRelaxedWrites(ctx context.Context, s *sqlconn.Session) error {
	was := e.inst.ReadMeta()
	if was.Boot == "" {
		return nil
	}
	if err := s.ExecAll(ctx, "flush local engine logs"); err != nil {
		return err
	}
	logged, errLogged := binlog.Files(was.Binlog)
	received, errReceived := binlog.Files(was.Relay)
	if err := errors.Join(errLogged, errReceived); err != nil {
		return err
	}
	for _, name := range slices.Concat(logged, received) {
		if err := datadir.SyncTree(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		n.Boot = ""
		n.CatchingUp = false
	})
}

// recordBoot notes that the server runs during this boot, and whether the last boot ended before its files were
// synced. After a manual start that is unknown, and assumed.
func recordBoot(n *instance.Meta) {
	boot, err := process.BootID()
	if err != nil {
		return
	}
	if last := cmp.Or(n.Started, n.Boot); last != "" && last != boot {
		// Earlier releases recorded neither Started nor Synced.
		if closed := binlog.ClosedFile(n.Binlog); closed == "" || (n.Started != "" && n.Synced != closed) {
			n.PowerLost = true
		}
	}
	n.Started = boot
	n.Synced = ""
}

const (
	// writebackDelay exceeds the time for which the kernel keeps changed pages in memory, which is 30 s by default.
	writebackDelay = 10 * time.Minute
	// syncTimeout bounds the wait for a disk that may hang.
	syncTimeout = 10 * time.Second
)

// syncStoppedFiles flushes what even a clean shutdown leaves in the page cache, and records that for recordBoot.
func (e *Engine) syncStoppedFiles(ctx context.Context) error {
	e.syncMu.Lock()
	defer e.syncMu.Unlock()
	was := e.inst.ReadMeta()
	closed := binlog.ClosedFile(was.Binlog)
	boot, err := process.BootID()
	if err != nil || closed == "" || closed == was.Synced {
		return err
	}
	if was.Started == boot && e.lastRun() != nil {
		e.advanceStamps(ctx)
	}
	err = errors.Join(e.inst.SyncFilesChangedSince(clock.Now().Add(-writebackDelay)), datadir.SyncTree(closed))
	return errors.Join(err, e.inst.UpdateMeta(func(n *instance.Meta) {
		switch {
		case n.Started != boot: // A sync cannot bring back what an earlier boot has lost.
		case err == nil:
			n.Synced = closed
		case errors.Is(err, unix.EIO), errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
			n.PowerLost = true // The kernel may have dropped the pages, and would let the next sync succeed.
		}
	}))
}

// startSync runs syncStoppedFiles in the background, and returns a channel that is closed when it has ended.
func (e *Engine) startSync(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	if !e.tasks.Go(ctx, nil, func(ctx context.Context) {
		defer close(done)
		if err := e.syncStoppedFiles(ctx); err != nil {
			e.log.WarnContext(ctx, "cannot sync the stopped server's files", slog.Any("error", err))
		}
	}) {
		close(done)
	}
	return done
}

// awaitSync waits for a stopped server's files to be synced. Otherwise an orderly reboot could cost a clone.
func (e *Engine) awaitSync(ctx context.Context) {
	select {
	case <-e.startSync(ctx):
	case <-time.After(syncTimeout):
	case <-ctx.Done():
	}
}

// checkUnsyncedFiles returns errInconsistent for the losses of power that the check of the catalog would miss. InnoDB
// keeps the position, but the server does not sync the tables of other engines, nor all the files that define a table.
func (f *rejoin) checkUnsyncedFiles() error {
	was := f.inst.ReadMeta()
	if !was.PowerLost && !f.rebootedUnsynced(was) {
		return nil
	}
	found, err := f.inst.FindUnsyncedFiles()
	switch {
	case err != nil:
		return err
	case len(found.Emptied) > 0:
		return fmt.Errorf("%w: nothing is left in %s", errInconsistent, engine.JoinFew(found.Emptied))
	case !was.PowerLost:
		return nil
	case len(found.Tables) > 0:
		return fmt.Errorf("%w: tables outside InnoDB may lack rows: %s", errInconsistent, engine.JoinFew(found.Tables))
	}
	return f.inst.UpdateMeta(func(n *instance.Meta) {
		n.PowerLost = false
		n.Unchecked = true
	})
}

// describeEmptiedFiles names the files that a primary has lost with its power. No clone can repair a primary.
func (e *Engine) describeEmptiedFiles() (string, error) {
	if !e.inst.ReadMeta().PowerLost {
		return "", nil
	}
	found, err := e.inst.FindUnsyncedFiles()
	switch {
	case err != nil:
		return "", err
	case len(found.Emptied) > 0:
		return "a power loss has emptied " + engine.JoinFew(found.Emptied) + " in " + e.cfg.DataDir, nil
	}
	return "", e.inst.UpdateMeta(func(n *instance.Meta) { n.PowerLost = false })
}

// resetLogs resets a mirror's binlog and relay log, which may be ahead of or behind its tables after a power loss.
func (f *rejoin) resetLogs(ctx context.Context) error {
	server, err := f.queryServerState(ctx)
	if err != nil {
		return err
	}
	if !f.up.tables().HasAll(server.tables.End()) { // A clone keeps the logs.
		return fmt.Errorf("%w: it has transactions up to %v, which %s does not have", errInconsistent,
			server.tables.End(), f.peer.Host)
	}
	logged, applied, err := f.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	settings, err := f.adminConn.RelaySettings(ctx)
	if err != nil {
		return err
	}
	relay, _ := f.readRelay(ctx) // Torn files are expected here. What cannot be read proves nothing below.
	if err := relay.CheckExecuted(applied, logged.End(), !settings.Parallel || f.inst.ReadMeta().Serial); err != nil {
		return fmt.Errorf("%w: %w", errInconsistent, err)
	}
	if err := f.permitRelayReset(ctx); err != nil {
		return err
	}
	f.log.WarnContext(ctx, "the host has rebooted; the mirror resumes from the position in its tables")
	if err := f.inst.UpdateMeta(func(n *instance.Meta) { n.Behind = true }); err != nil {
		return err
	}
	return errors.Join(f.adminConn.ResetReplica(ctx), f.resetBinlog(ctx))
}
