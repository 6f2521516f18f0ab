//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// A branch is a server ID, and an offset is a sequence number of GTID domain 0. Every promotion draws a random ID, so
// a host that boots from an older disk cannot continue a branch. The agent's test commits keep the branch growing while
// clients write only in other domains.

// tableHistory returns the transactions in a server's tables. The binlog may begin after the applied position, and on
// a former primary that position may be left from replication before the pair.
func tableHistory(logged binlog.History, applied binlog.Position, wroteLast bool) binlog.History {
	if wroteLast {
		end := logged.End()
		applied = maps.Clone(applied)
		maps.DeleteFunc(applied, func(domain uint32, g binlog.GTID) bool { return g.Sequence >= end[domain].Sequence })
	}
	return logged.With(applied)
}

// checkMark returns engine.ErrOlder if the recovered data lacks the pair's last acknowledged point (rule R27).
func (e *Engine) checkMark(ctx context.Context, r *process.Run) error {
	peer := e.currentPeer()
	was := e.inst.ReadMeta()
	if peer.Mark.IsZero() {
		return nil
	}
	logged, applied, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	own := tableHistory(logged, applied, was.WroteLast())
	h := own.Lineage(true)
	switch {
	case h.Contains(peer.Mark), h != nil && peer.CheckMark(h) == nil && wasPairedWith(was, peer):
		return nil
	case e.inst.LossAccepted(was) || e.lossAccepted.Load() == r:
		e.lossAccepted.Store(r)
		return nil
	}
	// A restored backup has no GTIDs at all, and would start its numbers over.
	return fmt.Errorf("%w: clients have seen GTID 0-%d-%d, and the last one here is %s", engine.ErrOlder,
		peer.Mark.Branch, peer.Mark.Offset, cmp.Or(own.End().String(), "unknown"))
}

// wasPairedWith reports whether the data has had a role, and is not known to be another database than the peer's.
// GTIDs cannot tell an unrelated database with higher numbers from a copy whose binlog begins after the mark.
func wasPairedWith(was instance.Meta, peer engine.Peer) bool {
	return (was.Role != "" || was.Torn) && (was.SystemID == "" || peer.SystemID == "" || was.SystemID == peer.SystemID)
}

// observeLossAccepted marks the history of a copy whose metadata an operator has deleted.
func (e *Engine) observeLossAccepted(r *process.Run, state *engine.State) {
	if (r != nil && e.lossAccepted.Load() == r) || e.inst.LossAccepted(e.inst.ReadMeta()) {
		h := *cmp.Or(state.History, &lineage.History{})
		h.LossAccepted, state.History = true, &h
	}
}

// groupsInFlight is how many group commits can have GTIDs without being counted: one is being synced, one waits for
// the mirror, and one is about to commit.
const groupsInFlight = 3

// syncedHistory tracks the part of a primary's binlog that is on disk. The server shows a GTID before it has written
// the transaction, and a mark that a crash takes back would keep the primary from opening again.
type syncedHistory struct {
	run       string
	synced    binlog.History
	confirmed lineage.Point
	reached   uint64 // the highest sequence number that the binlog is known to have had in this term
	// pending is on disk once groupsInFlight more group commits than pendingAt have completed.
	pending   binlog.History
	pendingAt uint64
}

// update adds the transactions whose commits have ended. A commit that could not be written ends too, and the server
// keeps showing its GTID. The file is then shorter than the last commit's end, or longer if a large write failed half
// way. after is that difference in bytes.
func (s *syncedHistory) update(logged binlog.History, groups uint64, after int64, isCommitting bool) {
	switch {
	case after == 0 && !isCommitting:
		s.synced = s.synced.Merge(logged)
	case after >= 0 && isCommitting:
		s.advance(logged, groups)
	default:
		s.pending = nil // The server counts failed group commits too, so the count no longer proves it.
	}
}

// advance takes a history, and the count of group commits that was read after it.
func (s *syncedHistory) advance(logged binlog.History, groups uint64) {
	if s.pending != nil && groups >= s.pendingAt+groupsInFlight {
		s.synced = s.synced.Merge(s.pending)
		s.pending = nil
	}
	if s.pending == nil || groups < s.pendingAt {
		s.pending = logged
		s.pendingAt = groups
	}
}

// observePrimaryHistory fills in History and Mirror.Confirmed. The process list must have been read after found.
// After RESET MASTER the history is a lower bound, so that the primary does not look older than the pair.
func (e *Engine) observePrimaryHistory(
	ctx context.Context, r *process.Run, found sqlconn.Row, all []sqlconn.Row, state *engine.State,
) error {
	logged, applied, err := sqlconn.GTIDStateIn(found)
	if err != nil {
		return err
	}
	s := &e.synced
	term := uint32(state.Position.Timeline)
	if run := fmt.Sprint(r.ID, "/", term); s.run != run {
		*s = syncedHistory{run: run, reached: e.readLogged(term)[0].Sequence}
	}
	own := tableHistory(logged, applied, true)
	// The server sends only what it has synced.
	if g := e.mirror.lastReceived()[0]; state.Mirror.Attached && g.Server == term {
		g.Sequence = min(g.Sequence, logged[binlog.Source{Server: term}])
		if g.Sequence > s.confirmed.Offset {
			s.confirmed, s.synced = g.Point(), s.synced.Merge(own.Limit(g))
		}
	}
	if !s.synced.HasAll(own.End()) {
		if err := e.advanceSynced(ctx, r, e.inst.ResolveLog(found["binlog"]), own, all); err != nil {
			return err
		}
	}
	state.Mirror.Confirmed = s.confirmed
	end := logged[binlog.Source{Server: term}]
	s.reached = max(s.reached, end)
	if state.Mirror.CanceledWaits {
		state.Mirror.CanceledOffset = end // The proof that it is on disk may never come while other commits wait.
	}
	state.History = s.synced.PrimaryLineage(term, s.synced.HasAll(own.End()) && end == s.reached)
	return nil
}

// advanceSynced adds the transactions of own that are proved to be on disk.
func (e *Engine) advanceSynced(
	ctx context.Context, r *process.Run, base string, own binlog.History, all []sqlconn.Row,
) error {
	groups, err := e.pollConn.GroupCommits(ctx)
	if err != nil {
		return err
	}
	isCommitting := slices.ContainsFunc(all, func(session sqlconn.Row) bool {
		return session.MayCommit() && !session.WaitsForMirror() && !session.IsOneOf(r, e.pollConn, e.checkConn)
	})
	if after, err := bytesAfterLastCommit(ctx, e.pollConn, base); err == nil { // observeStorage reports a failing disk.
		e.synced.update(own, groups, after, isCommitting)
	}
	return nil
}

// observeStandbyHistory fills in the history of a read-only server.
func (e *Engine) observeStandbyHistory(
	ctx context.Context, found sqlconn.Row, at sqlconn.ReplicaStatus, state *engine.State,
) error {
	logged, applied, err := sqlconn.GTIDStateIn(found)
	was := e.inst.ReadMeta()
	if err != nil || was.Begin != "" || e.promoting.Load() {
		return err
	}
	if id, err := strconv.ParseUint(found["server_id"], 10, 32); err == nil && was.Role == instance.WasMirror {
		delete(logged, binlog.Source{Server: uint32(id)}) // A promotion removes errant transactions.
	}
	own := tableHistory(logged, applied, was.WroteLast())
	switch {
	case e.rebootedUnsynced(was): // The logs may be ahead of the tables.
		state.History = binlog.History{}.With(applied).Lineage(false)
	case was.WroteLast():
		state.History = own.Lineage(!was.Behind)
	case at.KnowsRelayEnd():
		state.History = own.StandbyLineage(at.Received, at.PrimaryID)
	default:
		var logs logContents
		if state.Step == "" {
			logs = e.logs.read(ctx, e, was, own)
		}
		state.History = logs.history.Lineage(logs.exact)
		if state.History == nil {
			state.History = own.Lineage(false)
		} else {
			state.Position = logs.history.End().ToEngine()
		}
	}
	return nil
}
