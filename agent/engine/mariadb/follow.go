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

// following holds the state of one Follow call.
type following struct {
	*Engine
	peer     engine.Peer
	progress func(engine.Progress)
	up       upstream
	// tailDir is where diverged transactions were saved before the binlog was truncated, if any were.
	tailDir string
	// retrying is true if the applier has failed on the transaction with which it begins again.
	retrying bool
}

// upstream is the state that the primary reported.
type upstream struct {
	systemID string
	position position
	history  history
	closed   bool // read_only is on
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

// room is the free space, in bytes, that a mirror needs to resume after its disk was full.
const room = 64 << 20

// wake kills a mirror that is waiting for disk space once space is available. The server would retry only after a
// minute, leaving the pair without a mirror. Everything that it received is in its files.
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
	f.log.InfoContext(ctx, "disk space is available again; restarting the mirror")
	r.Asked.Store(true)
	if err := r.Send(unix.SIGKILL); err != nil {
		return nil, err
	}
	return nil, f.awaitReaped(ctx)
}

// already reports whether the running server already replicates from this peer.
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

// ask reads the primary's system ID and GTID state.
func (f *following) ask(ctx context.Context) error {
	f.tell(engine.Progress{Step: "attach", Detail: "asks " + f.peer.Host + " for its position"})
	ctx, cancel := context.WithTimeoutCause(ctx, partnerPatience, errors.New("timed out"))
	defer cancel()
	s, err := f.meet(ctx, f.peer)
	if err != nil {
		return err
	}
	defer s.close()
	f.up.systemID, err = s.systemID(ctx)
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	found, err := s.one(ctx, `select @@global.gtid_binlog_pos as position, @@global.gtid_binlog_state as history,
		`+closedColumn)
	if err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	f.up.closed = found["closed"] == "1"
	if f.up.position, err = parsePosition(found["position"]); err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	if f.up.history, err = parseHistory(found["history"]); err != nil {
		return fmt.Errorf("query %s: %w", f.peer.Host, err)
	}
	switch {
	case f.up.systemID == "":
		return fmt.Errorf("the database on %s is not initialized for a pair yet", f.peer.Host)
	case f.up.closed:
		return fmt.Errorf("the server on %s is read-only, so it is not the primary yet", f.peer.Host)
	}
	return nil
}

// related returns engine.ErrForeign unless the local data has the primary's system ID.
func (f *following) related(ctx context.Context, r *process.Run) error {
	if err := checkOpens(f.path(noteFile)); err != nil {
		return fmt.Errorf("identify the local database: %w", err)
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
	return fmt.Errorf("%w: this host has %s, but %s has %s; if the data in %s is not needed, stop its server and "+
		"empty the directory", engine.ErrForeign, own, f.peer.Host, f.up.systemID, f.cfg.DataDir)
}

// asCopy runs the server read-only, with only committed transactions in its binlog. A former primary must discard its
// unacknowledged transactions before it replicates. That is safe because the peer is now the primary.
func (f *following) asCopy(ctx context.Context, r *process.Run) (*process.Run, error) {
	was := f.readNote()
	if r != nil {
		found, err := f.acting.one(ctx, "select "+closedColumn)
		if err != nil {
			return nil, err
		}
		if found["closed"] == "0" {
			f.log.WarnContext(ctx, "killing the local server: it accepts writes, but the peer is the primary")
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
	f.tell(engine.Progress{Step: "attach", Detail: "rolling back unacknowledged transactions"})
	if err := f.keepTail(ctx); err != nil {
		return nil, err
	}
	// Truncation may also remove acknowledged commits, which the peer has.
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return nil, err
	}
	r, err := f.running(ctx, true)
	if err != nil && ctx.Err() == nil && strings.Contains(f.logSince(), "Cannot truncate the binary log") {
		// The transactions include DDL or changes to a non-transactional table.
		f.log.WarnContext(ctx, "cannot roll back unacknowledged transactions; starting the server without truncation",
			slog.Any("error", err))
		r, err = f.running(ctx, false)
	}
	return r, err
}

// errTorn means that a mirror's files are inconsistent after a power loss.
var errTorn = errors.New("the mirror's files are inconsistent after a reboot")

// relax stops syncing each applied transaction, so that a mirror can keep up with many writers. A promotion restores
// syncing before the first commit.
func (f *following) relax(ctx context.Context) error {
	if f.cfg.MirrorSync == SyncDisk {
		return nil
	}
	boot, err := process.Boot()
	if err != nil {
		return err
	}
	// Record the boot first: after a power loss, the logs may not match the tables.
	if err := f.writeNote(func(n *note) { n.Boot = boot }); err != nil {
		return err
	}
	return f.acting.do(ctx, "set global sync_binlog = 0", "set global innodb_flush_log_at_trx_commit = 2")
}

// forgetLogs resets a mirror's binlog and relay log, which may be ahead of or behind its tables after a power loss.
func (f *following) forgetLogs(ctx context.Context) error {
	f.log.WarnContext(ctx, "the host has rebooted; the mirror resumes from the position in its tables")
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return err
	}
	return errors.Join(f.acting.forgetReplica(ctx), f.resetLog(ctx))
}

// beginCopy sets a clone's replication position. It resets the logs first, because logs outside the data directory
// belong to the replaced data.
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

// attach starts replication from the current position, or clones if this host has diverged from the primary.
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
	// Query again, because this host may have received or cloned newer transactions.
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
	// The mirror acknowledges commits from here on, but a promotion would not apply them until its role is
	// recorded.
	if err := f.writeNote(func(n *note) { n.Behind = n.Behind || n.Role != wasMirror }); err != nil {
		return err
	}
	if err := f.acting.do(ctx, "start slave"); err != nil {
		return err
	}
	return f.stream(ctx)
}

// whyClone sets the replication start position and returns why a clone is needed, or "" if it is not.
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
		return "this copy has no GTID position, so its missing transactions cannot be determined", nil
	case !f.up.history.hasAll(logged):
		return fmt.Sprintf("this host has transactions up to %v, which %s does not have", logged, f.peer.Host), nil
	case !f.up.history.hasAll(applied):
		return fmt.Sprintf("this host has applied transactions up to %v, which %s does not have", applied, f.peer.Host), nil
	}
	return "", nil
}

// keepReceived applies the relay log before START SLAVE deletes it. The current primary has those transactions too, but
// may fail before it has resent them.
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
	f.log.WarnContext(ctx, "cannot apply the relay log; the primary will resend its transactions",
		slog.Any("error", err))
	f.retrying = true
	if err := f.writeNote(func(n *note) { n.Behind = true }); err != nil {
		return err
	}
	return f.acting.forgetReplica(ctx)
}

const (
	// streamPatience bounds the mirror's attempt to connect to the primary.
	streamPatience = 15 * time.Second
	// codeNotInLog is the I/O thread's error when the primary's binlog lacks the start position
	// (ER_MASTER_FATAL_ERROR_READING_BINLOG).
	codeNotInLog = 1236
)

// stream waits until the mirror has received everything up to the primary's last queried position. If the applier has
// failed before or has never run, it also waits until that is applied.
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
			return f.clone(ctx, "the mirror cannot apply the primary's transactions: "+at.applyTrouble)
		case !at.applying:
			return fmt.Errorf("%w: %s", errNotApplying, at.applyTrouble)
		case proven && at.receiving && at.received.covers(f.up.position):
			return f.arrived(ctx)
		case !at.receiving && now().After(letIn):
			return fmt.Errorf("the mirror cannot connect to the primary at %s: %s", f.peer.Address, at.trouble)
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

// arrived records that the mirror has every acknowledged commit and acknowledges new ones.
func (f *following) arrived(ctx context.Context) error {
	if err := f.recordSourceFilter(ctx); err != nil {
		return err
	}
	f.clones().Forget()
	return f.writeNote(func(n *note) {
		n.Role, n.Behind, n.Alone, n.Fresh, n.SystemID = wasMirror, false, false, false, f.up.systemID
	})
}
