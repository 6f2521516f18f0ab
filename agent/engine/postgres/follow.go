//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Follow makes the instance a mirror or replica of its peer. It tries streaming, then pg_rewind, then a clone. A
// copy that keeps failing is repaired; see followOrRepair.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	f := &follower{Engine: e, peer: peer, receiver: e.setReceiver(peer), progress: progress}
	return e.runExclusive(ctx, "follow "+peer.Host, f.followOrRepair)
}

var _ engine.Recloner = (*Engine)(nil)

// Reclone replaces the data directory with a clone, and then follows the peer.
func (e *Engine) Reclone(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	f := &follower{Engine: e, peer: peer, receiver: e.setReceiver(peer), progress: progress, reclone: true}
	return e.runExclusive(ctx, "reclone from "+peer.Host, f.follow)
}

// follower holds the state of one Follow call.
type follower struct {
	*Engine
	peer     engine.Peer
	receiver string
	conninfo string
	systemID string // the primary's
	progress func(engine.Progress)
	// own is this host's configuration, read before anything replaces it.
	own hostfiles.OwnFiles
	// end is the last known end of the primary's WAL.
	end pgwal.Point
	// lost is the diverged WAL, or nil before the histories are compared.
	lost *walreport.Divergence
	// lostInFiles stands in for lost if the server cannot be asked. It cannot prove that a directory is expendable.
	lostInFiles *walreport.Divergence
	// saved describes the diverged WAL once it is saved.
	saved walreport.Summary
	// archive supplies the WAL that this host or the primary has removed. fetchedFrom is where the last catch-up began.
	archive     archive.Source
	fetchedFrom pgwal.LSN
	// reclone is true if an operator has asked for a clone, and restored once a backup has replaced the data directory.
	reclone, restored bool
	// isRepair is true if the ladder has called for a clone.
	isRepair bool

	progressMu sync.Mutex // guards meter, which tool output and a ticker both update
	meter      engine.Meter
}

// reportProgress reports a step, and shows it in State.
func (f *follower) reportProgress(p engine.Progress) {
	f.progressMu.Lock()
	defer f.progressMu.Unlock()
	p = f.meter.Measure(p, clock.Now())
	f.mu.Lock()
	f.Engine.step = p.String()
	f.mu.Unlock()
	if f.progress != nil {
		f.progress(p)
	}
}

// progressInterval is how often progress is reported during a silent wait.
const progressInterval = time.Second

// reportPeriodically reports progress every progressInterval until the returned function is called.
func (f *follower) reportPeriodically(ctx context.Context, what func() engine.Progress) (stop func()) {
	return repeatUntilStopped(ctx, progressInterval, func(context.Context) { f.reportProgress(what()) })
}

// repeatUntilStopped calls work after each interval. stop waits for a running call, and may be called again.
func repeatUntilStopped(ctx context.Context, interval time.Duration, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for clock.Sleep(ctx, interval) == nil {
			work(ctx)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (f *follower) follow(ctx context.Context) error {
	err := checks.CheckTakeover(f.inst)
	if err != nil {
		return err
	}
	f.conninfo, err = f.inst.ReceiverConninfo(ctx, f.peer.Address, f.receiver)
	if err != nil {
		return err
	}
	if err := f.setApplyDelay(ctx); err != nil {
		return err
	}
	if r, err := f.alreadyStreaming(ctx); err != nil {
		return err
	} else if r != nil {
		return f.finishFollow(ctx, r) // It may have begun to stream after the last call ended.
	}
	up, err := f.connectUpstream(ctx, f.peer)
	if err != nil {
		return err
	}
	defer up.Close(ctx)
	f.end = up.End
	f.systemID = up.SystemID
	// Recompute, because a different address of the primary may have answered, or its certificate may be new.
	f.conninfo, err = f.inst.ReceiverConninfo(ctx, f.peer.Address, f.receiver)
	if err != nil {
		return err
	}
	if err := f.finishSwap(); err != nil {
		return err
	}
	if err := f.checkFiles(); err != nil {
		return err
	}
	data, why := f.inst.Data()
	if err := f.checkOwnData(ctx, data, why); err != nil {
		return err
	}
	if err := up.EnsureSlot(ctx, f.receiver, f.slotLost(ctx, up)); err != nil {
		return fmt.Errorf("reserve WAL on %s: %w", f.peer.Host, err)
	}
	if err := errors.Join(f.readOwn(), f.openArchive(ctx, up)); err != nil {
		return err
	}
	if f.reclone {
		return f.cloneOnRequest(ctx, up)
	}
	return f.chooseMethod(ctx, up, data, why)
}

// chooseMethod rejoins, resumes or clones. why explains data that is not usable.
func (f *follower) chooseMethod(ctx context.Context, up *sqlconn.Upstream, data engine.Data, why string) error {
	if data == engine.DataPresent {
		return f.rejoin(ctx, up)
	}
	up.Close(ctx) // It would occupy a WAL sender throughout a clone.
	switch {
	case data == engine.DataEmpty:
		return f.clonePrimary(ctx, "the data directory is empty")
	case f.isRestoring():
		return f.startRestored(ctx)
	case filesys.Exists(f.inst.Path(pgconf.IncompleteFile)):
		return f.resumeIncomplete(ctx, up)
	default:
		return f.clonePrimary(ctx, why)
	}
}

// isStreamingSQL is true on a standby that its primary has accepted. A WAL receiver has the status "streaming" from its
// start, even if the primary keeps refusing it. Only a received message is proof: until then, the send and receipt
// times both equal the receiver's start time.
const isStreamingSQL = `exists (select from pg_stat_wal_receiver
	where status = 'streaming' and last_msg_send_time <> last_msg_receipt_time)`

// isAcceptedSQL is isStreamingSQL, and also true once the primary has had time to refuse. It may have nothing to
// send, and the times of a message, which come from two clocks, may be equal by chance.
const isAcceptedSQL = `(` + isStreamingSQL + ` or exists (
	select from pg_stat_wal_receiver w, pg_stat_get_activity(w.pid) a
	where w.status = 'streaming' and a.backend_start < clock_timestamp() - interval '0.5 s'))`

// alreadyStreaming returns the running server if it already streams from this peer.
func (f *follower) alreadyStreaming(ctx context.Context) (*postmaster.Run, error) {
	r, err := f.currentRun()
	if err != nil || r == nil || !r.Governed() || f.reclone || f.isRestoring() {
		return nil, err
	}
	const sql = `select current_setting('primary_conninfo'), current_setting('primary_slot_name'), ` + isStreamingSQL + `
		from (select pg_is_in_recovery() as recovering) r where recovering`
	rows, err := f.actionConn.Query(ctx, r, sql)
	if errors.Is(err, sqlconn.ErrNotReady) {
		return nil, nil
	}
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	// A change of the TLS parameters needs no rejoin; see updateReceiverTLS.
	same := instance.SameUpstream(rows[0].Text(0), f.conninfo) && rows[0].Text(1) == f.receiver
	if why, err := f.inst.TooLow(ctx, f.actionConn.Bind(r)); err != nil {
		return nil, err
	} else if why != "" {
		return nil, f.restartRaised(ctx, r, same, why)
	}
	if same && rows[0].Bool(2) {
		if verified, err := f.verifyHistory(ctx, r); !verified {
			return nil, err
		}
		return r, nil
	}
	if err := f.resumeReplay(ctx, r); err != nil {
		f.log.WarnContext(ctx, "could not resume WAL replay", slog.Any("error", err))
	}
	return nil, nil
}

// restartRaised restarts a standby whose replay paused because the primary raised a setting. It does not contact the
// primary, which may be lost.
func (f *follower) restartRaised(ctx context.Context, r *postmaster.Run, same bool, why string) error {
	f.log.WarnContext(ctx, "restarting the mirror, because its settings are too low to replay WAL",
		slog.String("why", why))
	if err := f.stopServer(ctx, r); err != nil {
		return err
	}
	s := pgconf.RunSettings{}
	if same {
		s.Upstream = f.conninfo
		s.Slot = f.receiver
	}
	r, err := f.startStandby(ctx, s)
	if err != nil {
		return err
	}
	return f.awaitReady(ctx, r)
}

// resumeIncomplete resumes a finished clone or rewind that is not yet consistent. A new clone would hit the same
// obstacle, unless the primary no longer has the required WAL.
func (f *follower) resumeIncomplete(ctx context.Context, up *sqlconn.Upstream) error {
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil {
		return err
	}
	if !up.History.Passes(c.Least()) {
		return f.clonePrimary(ctx, fmt.Sprintf("the last clone or rewind reached %v, which is not in the history of %s",
			c.Least(), f.peer.Host))
	}
	r, err := f.currentRun()
	if err != nil {
		return err
	}
	switch {
	case r != nil && r.Managed:
		// The server accepts no connections yet, but reloads on SIGHUP.
		s := pgconf.RunSettings{Commits: pgconf.HeldForNobody, Upstream: f.conninfo, Slot: f.receiver}
		if err = errors.Join(f.writeRunFile(s), r.Send(unix.SIGHUP)); err == nil {
			err = f.awaitStreaming(ctx, r)
		}
	case r != nil:
		if err = f.stopServer(ctx, r); err != nil {
			return err
		}
		fallthrough
	default:
		err = f.startCopy(ctx)
	}
	if errors.Is(err, errWALRemoved) {
		return f.clonePrimary(ctx, err.Error())
	}
	return err
}

// rejoin makes a former member of the pair a standby by the cheapest method.
func (f *follower) rejoin(ctx context.Context, up *sqlconn.Upstream) error {
	if err := f.adoptStandby(ctx, up); err != nil {
		return err
	}
	r, err := f.runAsStandby(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(f.detach(ctx, r), f.archived.DropReserved(ctx)); err != nil {
		return err
	}
	if err := f.awaitLocalReplay(ctx, r); err != nil {
		return err
	}
	if !f.hasReplicas() && f.waitsAtSwitchPoint(ctx, r, up.History) {
		f.peer.Verify = true // The steps for replicas remove a partial record.
		return f.rejoin(ctx, up)
	}
	own, segmentSize, err := f.localHistory(ctx, r)
	if err != nil {
		return err
	}
	if err := f.trimPartialRecord(ctx, r, own); err != nil {
		return err
	}
	// Refresh, because this host may have received more WAL since.
	if err := up.Refresh(ctx); err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	rel := pgwal.Relate(own, up.History)
	f.log.InfoContext(ctx, "local WAL compared with the primary's", slog.String("own_end", own.End().String()),
		slog.String("primary_end", up.End.String()), slog.String("common", rel.Common.String()),
		slog.Uint64("to_discard", rel.Discard))
	f.end = up.End
	f.lost = &walreport.Divergence{Own: own, Relation: rel, SegmentSize: segmentSize}
	canStream, err := f.compareWithArchive(ctx, up)
	if errors.Is(err, errWALDiffers) {
		f.lost.FromBegin() // The WAL diverged at an unknown earlier LSN.
	} else if rel.Diverged && !rel.SameTimeline {
		f.lost.WaitingLimit = f.waitingCommitLimit(ctx, r, rel.Common, own.End())
		f.lost.Canceled = f.countCanceledWaits(ctx, r, rel.Common.At)
	}
	switch {
	case errors.Is(err, errWALDiffers), errors.Is(err, errWALRemoved), errors.Is(err, errLocalWALMissing):
		f.lost.Unverified = !errors.Is(err, errWALDiffers)
		return f.clonePrimary(ctx, err.Error())
	case err != nil:
		return err
	case !rel.Diverged && !canStream:
		return f.catchUpFromArchive(ctx, r)
	case !rel.Diverged:
		if r, err = f.dropAbandonedWAL(ctx, r, up.History); err != nil {
			return err
		}
		return f.attach(ctx, r)
	case rel.SameTimeline:
		return f.clonePrimary(ctx, "this host has WAL that the primary does not have on the same timeline")
	case !f.cfg.Rejoin.AllowRewind:
		return f.clonePrimary(ctx, "rejoin.allow_rewind is false")
	}
	if err = f.rewind(ctx, r, up.History); errors.Is(err, errNoRewind) && ctx.Err() == nil {
		f.log.WarnContext(ctx, "rewind did not succeed", slog.Any("error", err))
		return f.clonePrimary(ctx, err.Error())
	}
	return err
}

// runAsStandby runs the instance as a standby, stopping a primary first. The start replays WAL left by a crash, which
// establishes where the WAL ends.
func (f *follower) runAsStandby(ctx context.Context) (*postmaster.Run, error) {
	defer f.reportPeriodically(ctx, func() engine.Progress {
		return engine.Progress{Step: "attach", Detail: f.sampleReplay().String()}
	})()
	r, err := f.currentRun()
	if err != nil {
		return nil, err
	}
	if r == nil {
		f.logCountError(f.canceled.Finish(clock.Now())) // A start may rotate the server log.
		archive.PushRemaining(ctx, f.inst)              // A standby would recycle the files without archiving them.
		f.takeInventory(ctx)
	}
	if r, err = f.ensureRunningWith(ctx, f.awaitOwnWAL); err != nil {
		return nil, err
	}
	recovering, err := f.actionConn.InRecovery(ctx, r)
	if err != nil || recovering {
		return r, err
	}
	if err := f.stopServer(ctx, r); err != nil {
		return nil, err
	}
	f.logCountError(f.canceled.Finish(clock.Now()))
	archive.PushRemaining(ctx, f.inst)
	return f.ensureRunningWith(ctx, f.awaitOwnWAL)
}

// awaitLocalReplay waits until the standby has replayed its local WAL. It accepts connections earlier, and comparing at
// that LSN could miss a later divergence.
func (f *follower) awaitLocalReplay(ctx context.Context, r *postmaster.Run) error {
	const pausedSQL = "select pg_get_wal_replay_pause_state() <> 'not paused'"
	before := f.sampleReplay()
	timeout := clock.Now().Add(streamTimeout)
	for {
		rows, err := f.actionConn.Query(ctx, r, replayedSQL)
		if err != nil || rows[0].Bool(0) {
			return err
		}
		if rows, err = f.actionConn.Query(ctx, r, pausedSQL); err != nil {
			return err
		}
		if rows[0].Bool(0) {
			return errors.New("WAL replay is paused, so this mirror cannot be compared with the primary; run select " +
				"pg_wal_replay_resume() on this host")
		}
		f.reportProgress(engine.Progress{Step: "attach", Detail: "replaying local WAL"})
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("wait for replay of the local WAL: %w", err)
		}
		if clock.Now().Before(timeout) {
			continue
		}
		sample := f.sampleReplay()
		if !sample.MovedSince(before) {
			return fmt.Errorf("wait for replay of the local WAL: %w; %v", errSlow, sample)
		}
		before = sample
		timeout = clock.Now().Add(streamTimeout)
	}
}

// localHistory returns the instance's timeline history and WAL segment size.
func (f *follower) localHistory(ctx context.Context, r *postmaster.Run) (pgwal.History, uint64, error) {
	id, err := f.inst.IdentifySelf(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	own, err := f.walDir(0).ReadHistory(id.End)
	if err != nil {
		return nil, 0, copyFault{error: err}
	}
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	return own, c.SegmentSize, err
}

// attach makes a running standby stream from its current LSN.
func (f *follower) attach(ctx context.Context, r *postmaster.Run) error {
	f.reportProgress(engine.Progress{Step: "attach"})
	// Drop them before WAL arrives: PostgreSQL 15 may exit because of a former primary's logical slot.
	if err := f.dropOwnSlots(ctx, r); err != nil {
		return err
	}
	s := pgconf.RunSettings{Commits: pgconf.HeldForNobody, Upstream: f.conninfo, Slot: f.receiver}
	if err := f.applySettings(ctx, r, s); err != nil {
		return err
	}
	return f.awaitStreaming(ctx, r)
}

// streamTimeout bounds the wait for the first WAL. It exceeds wal_sender_timeout, for which a stale sender holds the
// slot.
const streamTimeout = 15 * time.Second

// errSlow means that the wait timed out without any known fault.
var errSlow = errors.New("WAL replay has made no progress")

// awaitStreaming waits until the standby is consistent and streaming, and then finishes the call.
func (f *follower) awaitStreaming(ctx context.Context, r *postmaster.Run) error {
	err := f.awaitConsistent(ctx, r)
	if err == nil && !f.restored { // A backup is consistent long before it has every acknowledged commit.
		err = f.markComplete(ctx)
	}
	if err != nil {
		return err
	}
	if err := f.awaitDelayedWAL(ctx, r); err != nil {
		return err
	}
	if err := f.awaitChanges(ctx, r); err != nil {
		return err
	}
	return f.finishFollow(ctx, r)
}

// finishFollow removes from a consistent, streaming standby what only a primary or an unfinished clone needs. A clone
// or a restart counts as a repair only when the copy has passed its check, and the old copy is kept until then.
func (f *follower) finishFollow(ctx context.Context, r *postmaster.Run) error {
	f.logCountError(f.canceled.Reset())
	if err := errors.Join(f.markComplete(ctx), f.dropSavedOwnFiles(), f.dropOwnSlots(ctx, r)); err != nil {
		return err
	}
	isCloned := f.cloneHistory().Tried()
	if f.pollCopyCheck(ctx, r).Damage != nil || isCloned || f.incident.isRestarted {
		if err := f.awaitCopyCheck(ctx, r); err != nil {
			return err
		}
	}
	if isCloned {
		if err := f.savedStore().Prune(); err != nil {
			f.log.WarnContext(ctx, "could not delete a saved directory", slog.Any("error", err))
		}
	}
	f.cloneHistory().Forget()
	f.startSettings.RecordSuccess(f.log)
	f.incident = incident{}
	return nil
}

// markComplete allows a clone or rewound directory to be promoted.
func (f *follower) markComplete(ctx context.Context) error {
	f.removeDivergence(ctx)
	files, err := dbuser.Open(f.cfg.DataDir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if files.Has(pgconf.IncompleteFile) {
		// A clone or rewind legitimately moves the LSN back. Clear the high-water mark first: otherwise a crash in between
		// would leave data that looks like a restored older disk.
		f.clearHighWater()
	}
	return files.Remove(pgconf.IncompleteFile)
}
