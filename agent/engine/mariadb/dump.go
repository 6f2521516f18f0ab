//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// The thread that sends the binary log can be alive and useless. After RESET MASTER it stays at the deleted file and
// sends heartbeats only, while the mirror seems to be ahead of its primary.

// unconfirmedLimit is how long commits may wait while the mirror receives nothing and still counts as attached.
const unconfirmedLimit = 2 * time.Second

// dumpWatch tracks the binlog dump thread. Only the health check uses it, and those never overlap.
type dumpWatch struct {
	run      string
	logged   position // the end of the primary's log at the last poll
	progress string
	since    time.Time // when progress last changed, or no commit waited
}

// watchLog notices that the primary's log was reset, and keeps the mirror from continuing at a reused number.
func (e *Engine) watchLog(ctx context.Context, r *process.Run, logged position, all []row) {
	w := &e.dump
	before := w.logged
	if w.run != r.ID {
		*w, before = dumpWatch{run: r.ID}, nil
	}
	// Check only the agent's GTID domain, because an administrator may delete others.
	if w.logged = logged; logged[0].number >= before[0].number {
		return
	}
	e.log.WarnContext(ctx, "the primary's binary log was reset; the mirror will be cloned",
		slog.String("before", before.String()), slog.String("now", logged.String()))
	// The mirror's position then lies in a gap of the log, which the server refuses in gtid_strict_mode.
	const gap = 1_000_000
	e.inNewSession(ctx, r, "skip the numbers of the deleted log", func(ctx context.Context, s *session) error {
		return errors.Join(e.killDumps(ctx, s, all), s.exec(ctx, "set session gtid_seq_no = ?", before[0].number+gap),
			s.touch(ctx, rowReset, ""))
	})
}

// dumpStuck reports whether commits have waited too long for a mirror that is reachable but receives nothing. If so, it
// closes the replication connection, so that the mirror reconnects and gets the actual error.
func (e *Engine) dumpStuck(ctx context.Context, r *process.Run, mirror replica, status semiSync, all []row) bool {
	// A new connection starts with the full limit.
	w, progress := &e.dump, fmt.Sprint(mirror.readTo, status.confirmed, receiversOf(all, e.cfg.ReplicationUser).own)
	if progress != w.progress || !slices.ContainsFunc(all, row.waits) || !mirror.receiving {
		w.progress, w.since = progress, now()
	}
	// One large event shows no progress until it has arrived.
	if now().Sub(w.since) < unconfirmedLimit || slices.ContainsFunc(all, func(s row) bool {
		return s.dumps() && s["user"] == e.cfg.ReplicationUser && s["state"] == "Writing to net"
	}) {
		return false
	}
	e.inNewSession(ctx, r, "close the mirror's connection", func(ctx context.Context, s *session) error {
		return e.killDumps(ctx, s, all)
	})
	return true
}

func (e *Engine) killDumps(ctx context.Context, s *session, all []row) (err error) {
	for _, found := range all {
		if found.dumps() && found["user"] == e.cfg.ReplicationUser {
			err = errors.Join(err, s.kill(ctx, found["id"]))
		}
	}
	return err
}

// inNewSession runs work in the background and logs its failure.
func (e *Engine) inNewSession(ctx context.Context, r *process.Run, doing string, work sessionFunc) {
	e.background(ctx, r, func(ctx context.Context) {
		if err := e.withSession(ctx, work); err != nil && ctx.Err() == nil {
			e.log.WarnContext(ctx, "background work failed", slog.String("doing", doing), slog.Any("error", err))
		}
	})
}
