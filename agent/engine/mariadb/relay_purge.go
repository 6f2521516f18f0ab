//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// A parallel applier purges a relay log file once its events have been executed and a later transaction has committed.
// If another GTID domain overtakes a transaction that spans files, the start of that transaction is purged before its
// commit. A crash then loses it, and nothing in the remaining files names its GTID.
//
// A mirror at such a risk therefore applies serially. The mode cannot change while the applier runs, so a risk that
// appears later stops the purging instead, until the relay log is large enough to justify restarting replication.
//
// Two cases remain: a purge that precedes the health check, and DDL whose GTID event ends a file, which needs no second
// domain. ReadRelay reports them if a later GTID reveals the gap. A log that begins in the middle of a transaction
// proves nothing, because the purge of an applied transaction leaves the same.

const (
	// minRelayFileSize is the size, in bytes, below which a health check may come too late to stop a purge.
	minRelayFileSize = 64 << 20
	// maxKeptRelaySize is the size, in bytes, from which a relay log that is not purged is reset.
	maxKeptRelaySize = 256 << 20
)

// purgeRisk returns why the server might purge a part of an unapplied transaction, or "". source is the position
// up to which the mirror has to apply.
func purgeRisk(s sqlconn.RelaySettings, source, applied binlog.Position) string {
	if !s.Parallel {
		return ""
	}
	// If the relay log rotates only together with the binlog, a list of GTIDs follows, by which ReadRelay finds a gap.
	if s.FileSize < max(s.BinlogFileSize, minRelayFileSize) {
		return fmt.Sprintf("max_relay_log_size is only %d bytes", s.FileSize)
	}
	for domain, g := range source {
		// A domain that has been idle since before this primary's term does not count.
		if domain != 0 && (g.Server == source[0].Server || g.Sequence > applied[domain].Sequence) {
			return fmt.Sprintf("clients write in GTID domain %d", domain)
		}
	}
	return ""
}

// chooseApplyMode turns parallel apply off if it would put acknowledged commits at risk. Replication must be stopped.
func (f *rejoin) chooseApplyMode(ctx context.Context) error {
	f.keptRelay.resetDue.Store(false)
	settings, err := f.adminConn.RelaySettings(ctx)
	if err != nil {
		return err
	}
	applied, err := f.adminConn.AppliedPosition(ctx)
	if err != nil {
		return err
	}
	why := purgeRisk(settings, f.up.position, applied)
	turnOff := why != "" && !f.peer.Async
	err = f.inst.UpdateMeta(func(n *instance.Meta) { n.Serial = turnOff || !settings.Parallel })
	if err != nil || !turnOff {
		return err
	}
	f.log.WarnContext(ctx, "turning parallel apply off, because it could purge unapplied transactions",
		slog.String("reason", why))
	return f.adminConn.ExecAll(ctx, "set global slave_parallel_mode = none")
}

// keptRelay decides when to reset a relay log that the server does not purge. Commits wait while Follow applies the
// backlog, so the applier must have caught up.
type keptRelay struct {
	resetDue atomic.Bool

	// These are used only by Observe, and only while the log is too large.
	received binlog.Position // at the previous health check
	caughtUp time.Time       // when the applier last kept up
}

func (k *keptRelay) update(s sqlconn.RelaySettings, at sqlconn.ReplicaStatus, applied binlog.Position) {
	tooLarge := !s.Purge && (at.RelayBytes >= maxKeptRelaySize || s.SpaceLimit > 0 && at.RelayBytes >= s.SpaceLimit/2)
	if !tooLarge {
		k.received, k.caughtUp = nil, time.Time{}
		k.resetDue.Store(false)
		return
	}
	if k.received != nil && applied.Covers(k.received) && at.PendingBytes < assumedThroughput {
		k.caughtUp = clock.Now()
	}
	k.received = at.Received
	// A brief lag does not withdraw the request, because the agent waits a few seconds before it calls Follow.
	k.resetDue.Store(clock.Since(k.caughtUp) < applierStallTimeout)
}

// protectRelayLog stops a running mirror from purging if that has become a risk. enforceSettings undoes it.
func (e *Engine) protectRelayLog(ctx context.Context, at sqlconn.ReplicaStatus, applied binlog.Position) error {
	if at.Replica || !at.Applying {
		e.keptRelay.resetDue.Store(false)
		return nil
	}
	settings, err := e.pollConn.RelaySettings(ctx)
	if err != nil {
		return err
	}
	e.keptRelay.update(settings, at, applied)
	why := purgeRisk(settings, at.Received, applied)
	if why == "" || !settings.Purge {
		return nil
	}
	e.log.InfoContext(ctx, "keeping the relay log, because parallel apply could purge unapplied transactions",
		slog.String("reason", why))
	// The expression leaves purging on if a promotion has completed meanwhile.
	return e.pollConn.ExecAll(ctx, "set global relay_log_purge = not @@global.rpl_semi_sync_slave_enabled")
}
