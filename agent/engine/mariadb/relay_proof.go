//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// The agent cannot always keep the server from purging: it may be down, relay_log_space_limit may be near, or an
// operator may turn purging on. So the outcome is checked, whatever the cause. Meta.RelayKept names the oldest file
// that must exist. If that is gone, the relay log proves nothing until the agent has seen that the purged files were
// applied. A mirror that stops before then is not promoted, and fetches its transactions again.

var errPurgedUnproved = errors.New("the server has purged relay log files that were not proved to be applied, so " +
	"this copy may lack acknowledged commits")

// hasPurgedUnproved reports whether a mirror's relay log begins behind the oldest file that must exist.
func hasPurgedUnproved(was instance.Meta) bool {
	if was.Role != instance.WasMirror || was.RelayKept == 0 {
		return false
	}
	files, err := binlog.Files(was.Relay)
	return err != nil || (len(files) > 0 && binlog.FileNumber(files[0]) > was.RelayKept)
}

func (e *Engine) recordRelayKept(number uint64) error {
	return e.inst.UpdateMeta(func(n *instance.Meta) { n.RelayKept = number })
}

// provePurged is one step of the proof that all files before the oldest are applied.
func (e *Engine) provePurged(ctx context.Context, s *sqlconn.Session, oldest string) error {
	at, errStatus := s.ReplicaStatus(ctx)
	applied, errApplied := s.AppliedPosition(ctx)
	if err := errors.Join(errStatus, errApplied); err != nil || !at.KnowsRelayEnd() {
		return err
	}
	earlier := []binlog.RelayFile{{Name: oldest}} // It stands for them.
	if e.relay.purged.Update(earlier, at.Received, applied) == 0 {
		return nil
	}
	e.relay.purged = binlog.AppliedFiles{} // A later log may have the same name.
	return e.recordRelayKept(binlog.FileNumber(oldest))
}

// checkPurged precedes a replay, and fails if a purge may hide a transaction. A serial applier can lose only the
// statement whose GTID it has recorded last. Parallel workers can lose any, which shows only in a running server's
// received position; knowsEnd is true if the caller verifies that.
func (e *Engine) checkPurged(ctx context.Context, knowsEnd bool) error {
	was := e.inst.ReadMeta()
	if hasPurgedUnproved(was) {
		logged, applied, err := e.adminConn.GTIDState(ctx)
		if err != nil {
			return err
		}
		maySkip := was.Filtered == "" && binlog.MayBeUnexecuted(applied, logged.End())
		if (was.Serial && maySkip) || (!was.Serial && !knowsEnd) {
			return fmt.Errorf("%w%s", errPurgedUnproved, e.acceptLossAdvice())
		}
	}
	// The replay purges too, and may have to be repeated.
	if err := e.recordRelayKept(0); err != nil {
		e.log.WarnContext(ctx, "could not record that the relay log is complete", slog.Any("error", err))
	}
	return nil
}
