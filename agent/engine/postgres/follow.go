//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Follow makes the instance a running mirror of its peer, by the first of three ways that can work: attach,
// rewind, clone.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	f := &following{Engine: e, peer: peer, receiver: e.named(peer), progress: progress}
	return e.call(ctx, "follow "+peer.Host, f.follow)
}

// following is one call of Follow.
type following struct {
	*Engine
	peer     engine.Peer
	receiver string
	conninfo string
	progress func(engine.Progress)
	// own is this host's configuration, read before anything replaces it.
	own ownFiles
	// end is the end of the primary's log, when it was asked last.
	end point
	// lost is what only this host has, once the two logs were compared; nil if that is not known.
	lost *lost

	telling sync.Mutex // guards meter: a tool's output and a reporter tell at the same time
	meter   engine.Meter
}

// tell reports a step, and shows it in State.
func (f *following) tell(p engine.Progress) {
	f.telling.Lock()
	defer f.telling.Unlock()
	p = f.meter.Measure(p, now())
	f.mu.Lock()
	f.Engine.step = p.String()
	f.mu.Unlock()
	if f.progress != nil {
		f.progress(p)
	}
}

// tellEvery is how often a wait that has no output of its own is told of.
const tellEvery = time.Second

// tellWhile tells of a wait once it is worth a word, until the returned function is called.
func (f *following) tellWhile(ctx context.Context, what func() engine.Progress) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var teller sync.WaitGroup
	teller.Go(func() {
		ticker := time.NewTicker(tellEvery)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				f.tell(what())
			}
		}
	})
	return func() {
		cancel()
		teller.Wait()
	}
}

func (f *following) follow(ctx context.Context) error {
	var err error
	if f.conninfo, err = f.receiverConninfo(ctx, f.peer.Address, f.receiver); err != nil {
		return err
	}
	if r, err := f.already(ctx); err != nil {
		return err
	} else if r != nil {
		f.clones().Forget() // It may have begun to stream after the last call gave up.
		return f.dropOwnSlots(ctx, r)
	}
	up, err := f.askUpstream(ctx, f.peer)
	if err != nil {
		return err
	}
	defer up.close(ctx)
	f.end = up.end
	// Again: another of its addresses may have answered.
	if f.conninfo, err = f.receiverConninfo(ctx, f.peer.Address, f.receiver); err != nil {
		return err
	}
	if err := f.finishSwap(); err != nil {
		return err
	}
	data, why := f.data()
	if data == engine.DataUnknown {
		return fmt.Errorf("%w: %s", engine.ErrForeign, why)
	}
	if data != engine.DataEmpty && exists(f.path("global/pg_control")) {
		own, err := f.readControl(ctx, f.cfg.DataDir)
		if err != nil {
			return err
		}
		if own.systemID != up.systemID {
			return fmt.Errorf("%w: this host holds database system %s, %s serves %s; move the data "+
				"directory away if it is not needed", engine.ErrForeign, own.systemID, f.peer.Host, up.systemID)
		}
	}
	if err := up.ensureSlot(ctx, f.receiver, f.slotLost(ctx, up)); err != nil {
		return fmt.Errorf("reserve WAL on %s: %w", f.peer.Host, err)
	}
	if err := f.readOwn(); err != nil {
		return err
	}
	if data != engine.DataEmpty {
		if why := f.spoiled(ctx); why != "" {
			return f.replaceSpoiled(ctx, why)
		}
	}
	switch {
	case data == engine.DataEmpty:
		return f.clone(ctx, "the data directory is empty")
	case data == engine.DataPresent:
		return f.rejoin(ctx, up)
	case exists(f.path(incompleteFile)):
		return f.finish(ctx, up)
	default:
		return f.clone(ctx, why)
	}
}

// already is the running server if it follows this very peer, so that nothing need be done. A receiver says that it
// streams from its first moment on, also if the primary is about to refuse it, again and again. Only what it has
// received since tells: until then PostgreSQL shows its own start as the time of both ends of the last message.
func (f *following) already(ctx context.Context) (*run, error) {
	r, err := f.server()
	if err != nil || r == nil || !r.managed {
		return nil, err
	}
	const sql = `select current_setting('primary_conninfo'), current_setting('primary_slot_name'),
		exists (select from pg_stat_wal_receiver
			where status = 'streaming' and last_msg_send_time <> last_msg_receipt_time)
		from (select pg_is_in_recovery() as recovering) r where recovering`
	rows, err := f.acting.query(ctx, r, sql)
	if errors.Is(err, errNotReady) {
		return nil, nil
	}
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	same := rows[0].text(0) == f.conninfo && rows[0].text(1) == f.receiver
	if why, err := f.tooLow(ctx, f.acting.asker(r)); err != nil {
		return nil, err
	} else if why != "" {
		return nil, f.raise(ctx, r, same, why)
	}
	if same && rows[0].true(2) {
		return r, nil
	}
	if err := f.goOn(ctx, r); err != nil {
		f.log.WarnContext(ctx, "replay not resumed", slog.Any("error", err))
	}
	return nil, nil
}

// raise starts a copy anew that replays no further because the primary has raised a setting since. The primary may be
// lost meanwhile, and this copy the one that is needed.
func (f *following) raise(ctx context.Context, r *run, same bool, why string) error {
	f.log.WarnContext(ctx, "mirror is restarted, because it cannot replay with its settings", slog.String("why", why))
	if err := f.stopServer(ctx, r); err != nil {
		return err
	}
	s := runSettings{}
	if same {
		s.upstream, s.slot = f.conninfo, f.receiver
	}
	r, err := f.launch(ctx, s)
	if err != nil {
		return err
	}
	return f.awaitReady(ctx, r)
}

// finish goes on with a clone or rewind that is whole and has not received what makes it consistent. Whatever keeps it
// from that, another copy would meet it again; but for a log that the primary does not have any more.
func (f *following) finish(ctx context.Context, up *upstream) error {
	c, err := f.readControl(ctx, f.cfg.DataDir)
	if err != nil {
		return err
	}
	if !up.log.passes(c.least()) {
		return f.clone(ctx, fmt.Sprintf("the last one came to %v, where %s has never been", c.least(), f.peer.Host))
	}
	r, err := f.server()
	if err != nil {
		return err
	}
	switch {
	case r != nil && r.managed:
		// It goes on from where it is. It cannot be asked yet, but it reads its settings when it is told to.
		s := runSettings{commits: heldForNobody, upstream: f.conninfo, slot: f.receiver}
		if err = errors.Join(f.writeRunFile(s), r.Send(unix.SIGHUP)); err == nil {
			err = f.stream(ctx, r)
		}
	case r != nil:
		if err = f.stopServer(ctx, r); err != nil {
			return err
		}
		fallthrough
	default:
		err = f.begin(ctx)
	}
	if errors.Is(err, errLogGone) {
		return f.clone(ctx, err.Error())
	}
	return err
}

// rejoin brings a database that was part of the pair back, by the shortest way.
func (f *following) rejoin(ctx context.Context, up *upstream) error {
	r, err := f.asCopy(ctx)
	if err != nil {
		return err
	}
	if err := f.ownReplay(ctx, r); err != nil {
		return err
	}
	own, segmentSize, err := f.ownLog(ctx, r)
	if err != nil {
		return err
	}
	// Again, because the own log may have grown from it since.
	if err := up.learn(ctx); err != nil {
		return fmt.Errorf("ask %s: %w", f.peer.Host, err)
	}
	rel := relate(own, up.log)
	f.log.InfoContext(ctx, "local WAL compared with the primary's", slog.String("own_end", own.end().String()),
		slog.String("primary_end", up.end.String()), slog.String("common", rel.common.String()),
		slog.Uint64("to_discard", rel.discard))
	f.end = up.end
	err = f.sameTail(ctx, up, own, rel.common.at, segmentSize)
	up.close(ctx) // It is used up, and its sender would go on sending.
	f.lost = &lost{own: own, relation: rel, segmentSize: segmentSize}
	if errors.Is(err, errOtherBytes) {
		f.lost.fromBegin() // Somewhere before.
	} else if rel.parted && !rel.sameTimeline {
		f.lost.waitingLimit = f.waitingCommitLimit(ctx, r, rel.common, own.end())
	}
	switch {
	case errors.Is(err, errOtherBytes), errors.Is(err, errLogGone), errors.Is(err, errShort):
		return f.clone(ctx, err.Error())
	case err != nil:
		return err
	case !rel.parted:
		return f.attach(ctx, r)
	case rel.sameTimeline:
		return f.clone(ctx, "this host has WAL that the primary does not have on the same timeline")
	case !f.cfg.Rejoin.AllowRewind:
		return f.clone(ctx, "rejoin.allow_rewind is false")
	}
	if err = f.rewind(ctx, r); errors.Is(err, errNoRewind) && ctx.Err() == nil {
		f.log.WarnContext(ctx, "rewind did not succeed", slog.Any("error", err))
		return f.clone(ctx, err.Error())
	}
	return err
}

// asCopy makes the instance run as a copy; a primary is stopped first. Its start replays what a crash left in
// the log, so that the end of the log is known.
func (f *following) asCopy(ctx context.Context) (*run, error) {
	defer f.tellWhile(ctx, func() engine.Progress {
		return engine.Progress{Step: "attach", Detail: f.replaying().String()}
	})()
	r, err := f.server()
	if err != nil {
		return nil, err
	}
	if r == nil {
		f.archiveLeft(ctx) // A copy would not, and use the files again.
	}
	if r, err = f.running(ctx); err != nil {
		return nil, err
	}
	recovering, err := f.inRecovery(ctx, r)
	if err != nil || recovering {
		return r, err
	}
	if err := f.stopServer(ctx, r); err != nil {
		return nil, err
	}
	f.archiveLeft(ctx)
	return f.running(ctx)
}

// ownReplay waits until the copy has replayed what is on its own disk. It lets readers in before that, and its end is
// then too early a place: a log that has parted later would look as if it could simply go on.
func (f *following) ownReplay(ctx context.Context, r *run) error {
	const pausedSQL = "select pg_get_wal_replay_pause_state() <> 'not paused'"
	before, patience := f.replaying(), now().Add(streamPatience)
	for {
		rows, err := f.acting.query(ctx, r, replayedSQL)
		if err != nil || rows[0].true(0) {
			return err
		}
		if rows, err = f.acting.query(ctx, r, pausedSQL); err != nil {
			return err
		}
		if rows[0].true(0) {
			return errors.New("the replay of this mirror is paused, so it cannot be compared with the primary; run " +
				"select pg_wal_replay_resume() here to let it follow")
		}
		f.tell(engine.Progress{Step: "attach", Detail: "replays its local WAL"})
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for replay of the local WAL: %w", err)
		}
		if now().Before(patience) {
			continue
		}
		look := f.replaying()
		if !look.movedSince(before) {
			return fmt.Errorf("wait for replay of the local WAL: %w; %v", errSlow, look)
		}
		before, patience = look, now().Add(streamPatience)
	}
}

// ownLog is the lineage of the instance's own log.
func (f *following) ownLog(ctx context.Context, r *run) (lineage, uint64, error) {
	id, err := f.identifySelf(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	history := ""
	if id.end.timeline > 1 {
		text, err := os.ReadFile(f.path("pg_wal/" + historyName(id.end.timeline)))
		if err != nil {
			return nil, 0, fmt.Errorf("read the timeline history: %w", err)
		}
		history = string(text)
	}
	own, err := newLineage(history, id.end)
	if err != nil {
		return nil, 0, err
	}
	c, err := f.readControl(ctx, f.cfg.DataDir)
	return own, c.segmentSize, err
}

// attach lets a running copy receive from where it is.
func (f *following) attach(ctx context.Context, r *run) error {
	f.tell(engine.Progress{Step: "attach"})
	// Before the first change comes: PostgreSQL 15 may end over a logical slot that its time as a primary has left.
	if err := f.dropOwnSlots(ctx, r); err != nil {
		return err
	}
	s := runSettings{commits: heldForNobody, upstream: f.conninfo, slot: f.receiver}
	if err := f.apply(ctx, r, s); err != nil {
		return err
	}
	return f.stream(ctx, r)
}

// streamPatience is how long a mirror may take to receive its first change: longer than a sender that lost
// its mirror holds the slot (wal_sender_timeout).
const streamPatience = 15 * time.Second

// errSlow says that nothing is known to be wrong but the time that it takes.
var errSlow = errors.New("no WAL has arrived yet; the agent keeps waiting and takes no new base backup")

// stream waits until the copy is consistent and changes stream in, and then removes what only a primary or
// an unfinished copy needs.
func (f *following) stream(ctx context.Context, r *run) error {
	if err := f.consistent(ctx, r); err != nil {
		return err
	}
	files, err := owner.Open(f.cfg.DataDir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if files.Has(incompleteFile) {
		// A clone or a rewind has rightly taken the copy back. Forgotten first: an agent that ends in between
		// would find a copy that looks as if it had always been complete, and older than it once was.
		f.forgetReached()
	}
	if err := files.Remove(incompleteFile); err != nil {
		return err
	}
	if err := f.awaitChanges(ctx, r); err != nil {
		return err
	}
	f.clones().Forget()
	return errors.Join(f.dropSavedOwnFiles(), f.dropOwnSlots(ctx, r))
}
