//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// These steps of Follow take data from backups and the WAL archive. Each ends in the usual comparison with the primary.

func (f *follower) openArchive(ctx context.Context, up *sqlconn.Upstream) error {
	segmentSize, err := up.SegmentSize(ctx)
	f.archive = archive.NewSource(f.inst, up.SystemID, segmentSize)
	f.archive.Report = f.reportProgress
	return err
}

func (f *follower) connectPrimary(ctx context.Context) (*sqlconn.Upstream, error) {
	return f.connectUpstream(ctx, f.peer)
}

// fetchDivergedWAL fetches what a former primary has archived and removed since the divergence.
func (f *follower) fetchDivergedWAL(ctx context.Context) {
	if f.lost.Diverged && f.lost.Common.At > 0 {
		f.archive.FetchMissing(ctx, f.lost.Own, f.lost.Common.At-1)
	}
}

// compareWithArchive is compareTail with the archive standing in for removed WAL. canStream reports whether the primary
// still has the WAL that follows. It closes up.
func (f *follower) compareWithArchive(ctx context.Context, up *sqlconn.Upstream) (canStream bool, err error) {
	f.fetchDivergedWAL(ctx)
	err = f.compareTail(ctx, up.Fetch, f.lost.Own, f.lost.Common.At, f.lost.SegmentSize)
	up.Close(ctx) // The connection is in copy mode and cannot be reused.
	if !errors.Is(err, errWALRemoved) || f.archive.Command == "" {
		return true, err
	}
	err = f.compareTail(ctx, func(ctx context.Context, _ uint32, start, end pgwal.LSN) ([]byte, error) {
		return f.archive.ReadRange(ctx, up.History, start, end)
	}, f.lost.Own, f.lost.Common.At, f.lost.SegmentSize)
	if err != nil {
		return false, cmp.Or(context.Cause(ctx), fmt.Errorf("%w; %w", errWALRemoved, err))
	}
	return archive.PrimaryHas(ctx, f.connectPrimary, f.lost.Common.At)
}

// catchUpFromArchive fetches WAL and begins the rejoin again, for as long as replay advances. The server is stopped
// meanwhile, because it would recycle old segments under the same names.
func (f *follower) catchUpFromArchive(ctx context.Context, r *postmaster.Run) error {
	from := f.lost.Common.At
	if from <= f.fetchedFrom {
		return f.clonePrimary(ctx, fmt.Sprintf("%v, and the archived WAL cannot be replayed past %v", errWALRemoved, from))
	}
	f.fetchedFrom = from
	if err := f.stopServer(ctx, r); err != nil {
		return err
	}
	err := f.archive.CatchUp(ctx, f.connectPrimary, from)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	// Start it after a failure too: the clone may be refused, and a lagging standby is better than none.
	_, errStart := f.startStandby(ctx, pgconf.RunSettings{})
	if err = errors.Join(err, errStart); errors.Is(err, archive.ErrGap) {
		return f.clonePrimary(ctx, err.Error())
	} else if err != nil {
		return err
	}
	return f.rejoinAgain(ctx)
}

func (f *follower) rejoinAgain(ctx context.Context) error {
	up, err := f.connectPrimary(ctx)
	if err != nil {
		return err
	}
	defer up.Close(ctx)
	// The slot may have been invalidated during a long restore.
	if err := errors.Join(up.EnsureSlot(ctx, f.receiver, f.slotLost(ctx, up)), f.openArchive(ctx, up)); err != nil {
		return err
	}
	return f.rejoin(ctx, up)
}

// restoreBackup reports whether clone_command has produced a usable copy in dir. Otherwise it leaves nothing there.
func (f *follower) restoreBackup(ctx context.Context, dir string, s cloneLayout) bool {
	wal, err := f.createWALDir()
	if own, _ := instance.OwnTablespaces(f.cfg.DataDir); len(own)+len(s.spaces) > 0 {
		err = errors.New("the database has tablespaces, which clone_command could overwrite")
	}
	if err == nil {
		err = f.archive.Into(dir).RestoreBackup(ctx, f.connectPrimary, wal, s.size)
	}
	if err != nil {
		err = errors.Join(err, f.removeBackup(dir, wal, s))
		f.log.WarnContext(ctx, "could not clone from a backup; copying the primary", slog.Any("error", err))
	}
	return err == nil
}

func (f *follower) isRestoring() bool { return archive.IsRestoring(f.inst) }

// discardRestored frees the disk space of a restored backup for the clone that replaces it.
func (f *follower) discardRestored(ctx context.Context) error {
	if err := f.freeSlot(ctx); err != nil {
		return err
	}
	return archive.DiscardRestored(f.inst)
}

// startRestored starts a restored backup without an upstream, so that it acknowledges nothing before it is verified.
// With an upstream, a backup that ended on an abandoned timeline would also stream forever without becoming consistent.
func (f *follower) startRestored(ctx context.Context) error {
	f.restored = true
	f.fetchedFrom = 0
	if archive.IsDiscarded(f.inst) {
		return f.clonePrimary(ctx, "the restored backup was unusable")
	}
	if err := f.freeSlot(ctx); err != nil { // An interrupted call may have left the server running.
		return err
	}
	r, err := f.startStandby(ctx, pgconf.RunSettings{})
	if err == nil {
		err = f.awaitConsistent(ctx, r)
	}
	if err == nil {
		return f.rejoinAgain(ctx)
	}
	if ctx.Err() != nil {
		return err
	}
	return f.clonePrimary(ctx, "the restored backup did not become consistent: "+err.Error())
}
