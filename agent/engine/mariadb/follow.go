//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// Follow makes the instance a running mirror of its peer: it attaches if it can, and is cloned if it cannot.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	e.named(peer)
	f := &following{Engine: e, peer: peer, progress: progress}
	defer f.shown("")
	return e.turn.Call(ctx, "follow "+peer.Host, f.follow)
}

// following is one call of Follow.
type following struct {
	*Engine
	peer     engine.Peer
	progress func(engine.Progress)
	up       upstream
	// tailDir keeps the transactions that only this host had, if they were kept before its log was cut.
	tailDir string
	// retrying is true if the applier has failed on the transaction with which it begins again.
	retrying bool
}

// upstream is what the primary said of itself.
type upstream struct {
	systemID string
	position position
	history  history
	closed   bool // it takes no writes
}

// tell reports a step, and shows it in State.
func (f *following) tell(p engine.Progress) {
	f.shown(p.String())
	if f.progress != nil {
		f.progress(p)
	}
}

func (e *Engine) shown(step string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.step = step
}

func (f *following) follow(ctx context.Context) error {
	f.stopDeferred(ctx)
	r, err := f.server()
	if err != nil {
		return err
	}
	if r != nil {
		if done, err := f.already(ctx); err != nil || done {
			return err
		}
		if r, err = f.wake(ctx, r); err != nil {
			return err
		}
	}
	if err := f.ask(ctx); err != nil {
		return err
	}
	if err := f.finishSwap(); err != nil {
		return err
	}
	switch data, why := f.data(); data {
	case engine.DataEmpty:
		return f.clone(ctx, "the data directory is empty")
	case engine.DataIncomplete:
		return f.clone(ctx, why)
	case engine.DataPresent:
	default:
		return fmt.Errorf("%w: %s", engine.ErrForeign, why)
	}
	if err := f.related(ctx, r); err != nil {
		return err
	}
	r, err = f.asCopy(ctx, r)
	if errors.Is(err, errTorn) {
		return f.clone(ctx, err.Error())
	}
	if err != nil {
		return err
	}
	return f.attach(ctx, r)
}

// room is how much a disk must have free for a mirror to go on.
const room = 64 << 20

// wake ends a mirror that has found no room on its disk, once there is some: it would look again only after a minute,
// and the pair has no mirror until then. What it has received is in its files.
func (f *following) wake(ctx context.Context, r *process.Run) (*process.Run, error) {
	if f.readNote().Role != wasMirror {
		return r, nil
	}
	all, err := f.acting.sessions(ctx)
	if err != nil || !slices.ContainsFunc(all, row.lacksRoom) {
		return r, err
	}
	if err := f.checkRoom(room); err != nil {
		return nil, fmt.Errorf("%w; free some space", err)
	}
	f.log.InfoContext(ctx, "the mirror's disk has room again; its server is restarted")
	r.Asked.Store(true)
	if err := r.Send(unix.SIGKILL); err != nil {
		return nil, err
	}
	return nil, f.awaitReaped(ctx)
}

// already says whether the running server follows this very peer, so that nothing need be done.
func (f *following) already(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	now, err := f.acting.replica(ctx)
	if errors.Is(err, errNotReady) || errors.Is(err, context.DeadlineExceeded) {
		return false, nil
	}
	if err != nil || now.address != f.peer.Address {
		return false, err
	}
	found, err := f.acting.one(ctx, "select @@global.rpl_semi_sync_master_enabled as held, "+localColumns)
	// Whether a filter is gone is decided with the primary's answer.
	was := f.readNote()
	return err == nil && now.follows(found) && was.Role == wasMirror && !was.Behind && was.Filtered == "", err
}

// ask learns what the primary has.
func (f *following) ask(ctx context.Context) error {
	f.tell(engine.Progress{Step: "attach", Detail: "asks " + f.peer.Host + " what it has"})
	ctx, cancel := context.WithTimeoutCause(ctx, partnerPatience, errors.New("it does not answer"))
	defer cancel()
	s, err := f.meet(ctx, f.peer)
	if err != nil {
		return err
	}
	defer s.close()
	f.up.systemID, err = s.systemID(ctx)
	if err != nil {
		return fmt.Errorf("ask %s: %w", f.peer.Host, err)
	}
	found, err := s.one(ctx, `select @@global.gtid_binlog_pos as position, @@global.gtid_binlog_state as history,
		`+closedColumn)
	if err != nil {
		return fmt.Errorf("ask %s: %w", f.peer.Host, err)
	}
	f.up.closed = found["closed"] == "1"
	if f.up.position, err = parsePosition(found["position"]); err != nil {
		return fmt.Errorf("ask %s: %w", f.peer.Host, err)
	}
	if f.up.history, err = parseHistory(found["history"]); err != nil {
		return fmt.Errorf("ask %s: %w", f.peer.Host, err)
	}
	switch {
	case f.up.systemID == "":
		return fmt.Errorf("%s has no database of a pair yet", f.peer.Host)
	case f.up.closed:
		return fmt.Errorf("the server at %s takes no writes, so it is no primary yet", f.peer.Host)
	}
	return nil
}

// related refuses to touch another database.
func (f *following) related(ctx context.Context, r *process.Run) error {
	if err := checkOpens(f.path(noteFile)); err != nil {
		return fmt.Errorf("find out which database this host has: %w", err)
	}
	own := f.readNote().SystemID
	if own == "" && r != nil {
		var err error
		if own, err = f.acting.systemID(ctx); err != nil {
			return err
		}
	}
	if own = cmp.Or(own, f.bornID()); own == f.up.systemID {
		return nil
	}
	return fmt.Errorf("%w: this host holds %s, %s serves %s; if what is in %s may go, stop its server and empty the "+
		"directory", engine.ErrForeign, own, f.peer.Host, f.up.systemID, f.cfg.DataDir)
}

// asCopy makes the instance run as a copy, whose log has nothing that was not committed. What a former primary had
// written and acknowledged to nobody must go before it follows; the peer is primary now, so nobody else needs it.
func (f *following) asCopy(ctx context.Context, r *process.Run) (*process.Run, error) {
	was := f.readNote()
	if r != nil {
		found, err := f.acting.one(ctx, "select "+closedColumn)
		if err != nil {
			return nil, err
		}
		if found["closed"] == "0" {
			f.log.WarnContext(ctx, "a primary runs here, and the peer is the primary: it is killed")
			r.Asked.Store(true)
			if err := r.Send(unix.SIGKILL); err != nil {
				return nil, err
			}
			if err := f.awaitReaped(ctx); err != nil {
				return nil, err
			}
			r = nil
		}
	}
	if r != nil || was.Role != wasPrimary {
		r, err := f.running(ctx, false)
		if err != nil && ctx.Err() == nil && f.forgot(was) {
			err = fmt.Errorf("%w: %w", errTorn, err)
		}
		return r, err
	}
	f.tell(engine.Progress{Step: "attach", Detail: "undoes what was never acknowledged"})
	if err := f.keepTail(ctx); err != nil {
		return nil, err
	}
	// The cut may take acknowledged commits too, which the peer has.
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return nil, err
	}
	r, err := f.running(ctx, true)
	if err != nil && ctx.Err() == nil && strings.Contains(f.logSince(), "Cannot truncate the binary log") {
		// DDL or a table without transactions is among it.
		f.log.WarnContext(ctx, "the server cannot undo what was never acknowledged; it starts with it",
			slog.Any("error", err))
		r, err = f.running(ctx, false)
	}
	return r, err
}

// errTorn says that the files of a mirror do not fit together after its machine lost power.
var errTorn = errors.New("the machine has started anew, and the mirror's files do not fit together")

// relax lets a mirror keep up with many writers: what it applies goes to disk a little later, as what it receives does.
// A promotion ends that, before the first commit.
func (f *following) relax(ctx context.Context) error {
	if f.cfg.MirrorSync == SyncDisk {
		return nil
	}
	boot, err := process.Boot()
	if err != nil {
		return err
	}
	// First on disk: after a loss of power the logs may not fit to the tables.
	if err := f.writeNote(func(n *note) { n.Boot = boot }); err != nil {
		return err
	}
	return f.acting.do(ctx, "set global sync_binlog = 0", "set global innodb_flush_log_at_trx_commit = 2")
}

// forgetLogs goes back to what the tables of a mirror have: after its machine has lost power its logs may have more
// than them, or less.
func (f *following) forgetLogs(ctx context.Context) error {
	f.log.WarnContext(ctx, "the machine has started anew; the mirror goes on from what its tables have")
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return err
	}
	return errors.Join(f.acting.forgetReplica(ctx), f.resetLog(ctx))
}

// beginCopy tells a clone's server where the copy begins to follow. Its logs may lie outside of the data directory,
// and be those of what was there before.
func (f *following) beginCopy(ctx context.Context) error {
	if err := f.acting.forgetReplica(ctx); err != nil {
		return err
	}
	if err := f.resetLog(ctx); err != nil {
		return err
	}
	if err := f.acting.exec(ctx, "set global gtid_slave_pos = ?", f.readNote().Begin); err != nil {
		return err
	}
	return f.writeNote(func(n *note) { n.Begin = "" })
}

// attach lets a running copy receive from where it is, or clones if the primary does not have what it has.
func (f *following) attach(ctx context.Context, r *process.Run) error {
	keep := f.keepReceived
	switch was := f.readNote(); {
	case was.Begin != "":
		keep = f.beginCopy
	case f.forgot(was):
		keep = f.forgetLogs
	}
	if err := keep(ctx); err != nil {
		return err
	}
	// Again: this host may have received, or copied, more since.
	if err := f.ask(ctx); err != nil {
		return err
	}
	why, err := f.whyClone(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		return f.clone(ctx, why)
	}
	if err := errors.Join(f.govern(ctx, r), f.restoreLimits(ctx, f.acting)); err != nil {
		return err
	}
	if err := f.acting.do(ctx,
		"set global read_only = on",
		// With an id that no term has had, whatever is written here is recognized as local.
		"set global server_id = "+newServerID(),
		"set global rpl_semi_sync_master_enabled = off",
		"set global rpl_semi_sync_slave_enabled = on",
		"set global sync_relay_log = "+f.cfg.MirrorSync.syncRelayLog(),
		applierSettings,
	); err != nil {
		return err
	}
	if err := f.relax(ctx); err != nil {
		return err
	}
	if err := f.changeMaster(ctx, f.peer); err != nil {
		return err
	}
	// It acknowledges commits from here on, and until arrived has recorded its role, a promotion would not apply them.
	if err := f.writeNote(func(n *note) { n.Behind = n.Behind || n.Role != wasMirror }); err != nil {
		return err
	}
	if err := f.acting.do(ctx, "start slave"); err != nil {
		return err
	}
	return f.stream(ctx)
}

// whyClone sets the position from which the copy would follow, and returns why it cannot; "" if it can.
func (f *following) whyClone(ctx context.Context) (string, error) {
	found, err := f.acting.one(ctx, "select @@global.gtid_binlog_pos as logged, @@global.gtid_slave_pos as applied, "+
		filterColumns())
	if err != nil {
		return "", err
	}
	logged, errLogged := parsePosition(found["logged"])
	applied, errApplied := parsePosition(found["applied"])
	if err := errors.Join(errLogged, errApplied); err != nil {
		return "", err
	}
	was := f.readNote()
	if was.Role == wasPrimary || was.Role == handedOver {
		// Its own transactions are in its log only, and gtid_slave_pos may be left from a time before the pair.
		maps.DeleteFunc(applied, func(domain uint32, _ gtid) bool { return f.up.position[domain] == gtid{} })
		maps.Copy(applied, logged)
		if err := f.acting.exec(ctx, "set global gtid_slave_pos = ?", applied.String()); err != nil {
			return "", err
		}
	}
	if was.SourceFilter != "" {
		if err := f.recordSourceFilter(ctx); err != nil {
			return "", err
		}
	}
	filtered, err := f.recordFilters(filtersIn(found))
	switch {
	case err != nil:
		return "", err
	case was.Written:
		return errWritten.Error(), nil
	case filtered:
		return "this copy has run with " + was.Filtered + " and may lack rows", nil
	case len(applied) == 0:
		return "this copy has no place in the pair's log, so nobody knows what it lacks", nil
	case !f.up.history.hasAll(logged):
		return fmt.Sprintf("this host has transactions up to %v, which %s does not have", logged, f.peer.Host), nil
	case !f.up.history.hasAll(applied):
		return fmt.Sprintf("this host has applied transactions up to %v, which %s does not have", applied, f.peer.Host), nil
	}
	return "", nil
}

// keepReceived applies what the mirror has received from its last primary, before START SLAVE deletes it. The primary
// of today has it too, but may be lost before it has sent it again.
func (f *following) keepReceived(ctx context.Context) error {
	was, err := f.acting.replica(ctx)
	if err != nil || !was.configured {
		return err
	}
	err = f.endReplica(ctx)
	if err == nil && f.readNote().Role == wasMirror {
		err = f.forgetLocal(ctx, relayLog{}) // The applier may not have run into them yet.
	}
	if err == nil {
		return f.acting.forgetReplica(ctx)
	}
	if ctx.Err() != nil {
		return err
	}
	f.log.WarnContext(ctx, "what the mirror had received is not applied; the primary sends it again",
		slog.Any("error", err))
	f.retrying = true
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return err
	}
	return f.acting.forgetReplica(ctx)
}

const (
	// streamPatience is how long a mirror may take to be let in.
	streamPatience = 15 * time.Second
	// codeNotInLog is the I/O thread's error when the primary does not have what it is asked to begin with
	// (ER_MASTER_FATAL_ERROR_READING_BINLOG).
	codeNotInLog = 1236
)

// stream waits until the mirror has received all that the primary had when it was asked. If the applier has failed
// before, or has never run, it must also have applied that.
func (f *following) stream(ctx context.Context) error {
	proven := !f.retrying && !f.readNote().Fresh
	letIn, before := now().Add(streamPatience), int64(0)
	for {
		at, err := f.acting.replica(ctx)
		if err != nil {
			return err
		}
		if !proven {
			applied, err := f.acting.applied(ctx)
			if err != nil {
				return err
			}
			proven = applied.covers(f.up.position)
		}
		switch {
		case at.code == codeNotInLog:
			return f.clone(ctx, at.trouble)
		case at.diverged():
			return f.clone(ctx, "the mirror cannot apply what comes: "+at.applyTrouble)
		case !at.applying:
			return fmt.Errorf("%w: %s", errNotApplying, at.applyTrouble)
		case proven && at.receiving && at.received.covers(f.up.position):
			return f.arrived(ctx)
		case !at.receiving && now().After(letIn):
			return fmt.Errorf("the primary at %s does not let this mirror in: %s", f.peer.Address, at.trouble)
		}
		if left := f.up.position.beyond(at.received); left != before {
			before = left
			f.tell(engine.Progress{Step: "catch-up", Detail: fmt.Sprintf("%d transactions behind", left)})
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for changes from %s: %w", f.peer.Host, err)
		}
	}
}

// arrived notes that the mirror has everything that was acknowledged before, and confirms what comes.
func (f *following) arrived(ctx context.Context) error {
	if err := f.recordSourceFilter(ctx); err != nil {
		return err
	}
	f.clones().Forget()
	return f.writeNote(func(n *note) {
		n.Role, n.Behind, n.Alone, n.Fresh, n.SystemID = wasMirror, false, false, false, f.up.systemID
	})
}
