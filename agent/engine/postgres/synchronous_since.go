//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A primary writes a commit to its WAL before it waits for the mirror, so most failovers leave a few
// unacknowledged commits on the former primary. In the WAL they look like commits that were acknowledged without
// the mirror. The engine therefore records the LSN since which commits have waited, and deletes the record before
// it releases them.

// heldSince means that every commit after a WAL position has waited for one host.
type heldSince struct {
	Pair     string    `json:"pair"`
	Host     string    `json:"host"`
	Timeline uint32    `json:"timeline"`
	Position pgwal.LSN `json:"position"`
}

// covers reports whether all WAL that the new primary lacks was written while commits waited for that very host.
func (h heldSince) covers(primary engine.Peer, common, end pgwal.Point) bool {
	return h.Pair == primary.Pair && h.Host == primary.Host &&
		h.Timeline == common.Timeline && h.Timeline == end.Timeline && h.Position <= common.At
}

func (e *Engine) heldSinceFile() string { return e.inst.StateFile(agentfile.Synchronous) }

// recordHeld is called after commits were seen to wait. A failure only costs a warning after the next failover.
func (e *Engine) recordHeld(ctx context.Context, r *postmaster.Run, peer engine.Peer) {
	if e.heldSinceFile() == "" {
		return
	}
	if err := e.writeHeldSince(ctx, r, peer); err != nil {
		e.log.WarnContext(ctx, "could not record since when commits wait for the mirror", slog.Any("error", err))
	}
}

func (e *Engine) writeHeldSince(ctx context.Context, r *postmaster.Run, peer engine.Peer) error {
	// A count that begins now must not be taken for one that covers an earlier record.
	e.forgetHeld(ctx)
	if err := e.canceled.Begin(r.ID, r.PID); err != nil {
		return err
	}
	// A commit is flushed before it decides whether to wait, so those that did not wait end before this position.
	rows, err := e.actionConn.Query(ctx, r, "select at, left(pg_walfile_name(at), 8) from pg_current_wal_flush_lsn() at")
	if err != nil {
		return err
	}
	position, err := pgwal.ParseLSN(rows[0].Text(0))
	if err != nil {
		return err
	}
	timeline, err := strconv.ParseUint(rows[0].Text(1), 16, 32)
	if err != nil {
		return err
	}
	text, err := json.Marshal(heldSince{Pair: peer.Pair, Host: peer.Host, Timeline: uint32(timeline), Position: position})
	if err != nil {
		return err
	}
	return filesys.Replace(e.heldSinceFile(), append(text, '\n'), true)
}

// forgetHeld deletes the record durably, or a crash could bring it back and hide a loss. It needs no free space, and
// the agent has just saved its epoch file in the same directory. A failure must not keep commits waiting.
func (e *Engine) forgetHeld(ctx context.Context) {
	name := e.heldSinceFile()
	err := os.Remove(name)
	if err == nil {
		err = filesys.SyncDir(filepath.Dir(name))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.ErrorContext(ctx, "after a forced failover, lost commits may be reported as unacknowledged",
			slog.String("do", "delete "+name), slog.Any("error", err))
	}
}

// waitingCommitLimit returns how many commits can have been waiting for the new primary when the two WALs diverged:
// one for each process. It returns 0 unless all commits since then had to wait. r is this host's copy, which still has
// the former primary's catalogs.
func (f *follower) waitingCommitLimit(ctx context.Context, r *postmaster.Run, common, end pgwal.Point) int {
	var held heldSince
	text, err := os.ReadFile(f.heldSinceFile())
	if err != nil || json.Unmarshal(text, &held) != nil || !held.covers(f.peer, common, end) {
		return 0
	}
	limit, err := f.synchronousSessions(ctx, r)
	if err != nil {
		f.log.WarnContext(ctx, "discarded commits may have been acknowledged", slog.Any("error", err))
	}
	return limit
}

// synchronousSessions returns the number of sessions that the server allows, or an error if it is configured so that
// some of them do not wait for the mirror.
func (e *Engine) synchronousSessions(ctx context.Context, r *postmaster.Run) (int, error) {
	ask := e.checkConn.Bind(r)
	subscriptions, errSubscriptions := checks.ListSubscriptions(ctx, ask)
	roles, errRoles := e.checker.RoleCommitWarnings(ctx, r, ask)
	if err := errors.Join(e.checkDurability(ctx, r), e.checkAutoConf(), errSubscriptions, errRoles); err != nil {
		return 0, err
	}
	if lowered := append(e.checker.SubscriptionWarnings(subscriptions), roles...); len(lowered) > 0 {
		return 0, errors.New(lowered[0].Text)
	}
	rows, err := ask(ctx, "select current_setting('max_connections')::int + current_setting('max_worker_processes')::int")
	if err != nil {
		return 0, fmt.Errorf("read max_connections: %w", err)
	}
	return strconv.Atoi(rows[0].Text(0))
}
