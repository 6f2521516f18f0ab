//go:build linux

package sqlconn

import (
	"context"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// ProcessList returns all sessions, with truncated statements. It avoids information_schema.processlist, which needs a
// temporary table on a disk that may be full.
func (s *Session) ProcessList(ctx context.Context) ([]Row, error) {
	return s.Query(ctx, "show processlist")
}

// Kill terminates another session, if it still exists.
func (s *Session) Kill(ctx context.Context, id string) error {
	if err := s.ExecAll(ctx, "kill connection "+id); err != nil && !HasCode(err, CodeNoThread) {
		return err
	}
	return nil
}

// KillWhere terminates the sessions that chosen selects, and returns them.
func (s *Session) KillWhere(ctx context.Context, chosen func(Row) bool) ([]Row, error) {
	all, err := s.ProcessList(ctx)
	all = slices.DeleteFunc(all, func(r Row) bool { return !chosen(r) })
	for _, found := range all {
		if err := s.Kill(ctx, found["id"]); err != nil {
			return nil, err
		}
	}
	return all, err
}

// IsBinlogDump reports whether a session of the process list sends the binary log to a replica.
func (r Row) IsBinlogDump() bool { return strings.HasPrefix(r["command"], "Binlog Dump") }

// IsRemoteLogin reports whether a session of the process list is still logging in over TCP, which shows a port.
func (r Row) IsRemoteLogin() bool {
	return r["user"] == "unauthenticated user" && strings.Contains(r["host"], ":")
}

// ClientName names the account and the host of a session of the process list.
func (r Row) ClientName() string {
	host, _, _ := strings.CutLast(r["host"], ":")
	return r["user"] + " at " + host
}

// IsClient reports whether a row of the process list is neither a thread of the server's own nor a replica.
func (r Row) IsClient() bool {
	return !r.IsBinlogDump() && r["command"] != "Daemon" && r["user"] != "system user" && r["user"] != "event_scheduler"
}

// IsOneOf reports whether a row of run r's process list is the connection of one of the sessions.
func (r Row) IsOneOf(run *process.Run, sessions ...*Session) bool {
	return slices.ContainsFunc(sessions, func(s *Session) bool {
		return s.serverPID.Load() == int64(run.PID) && s.id.Load() == r["id"]
	})
}

// waitingState is the prefix of the process list state of a commit that waits for the mirror.
const waitingState = "Waiting for semi-sync ACK"

// WaitsForMirror reports whether a session's commit waits for the mirror.
func (r Row) WaitsForMirror() bool { return strings.HasPrefix(r["state"], waitingState) }

// MayFollowGroupCommit reports whether a session may wait for another one to commit for it. No state says so: the
// session keeps the last one of its statement.
func (r Row) MayFollowGroupCommit() bool {
	switch r["state"] {
	case "Commit", "Writing to binlog":
		return r.MayCommit()
	case "", "starting", "Query end": // DROP TABLE, XA COMMIT and implicit commits, but briefly any other statement too
		verb, _, _ := strings.Cut(strings.ToLower(r["info"]), " ")
		return r.MayCommit() && !slices.Contains([]string{"", "select", "show", "with"}, verb)
	default:
		return false
	}
}

// WaitsForSpace reports whether a session waits for disk space.
func (r Row) WaitsForSpace() bool { return strings.Contains(r["state"], "free space") }

// WaitsForLock reports whether a session waits for a table's lock or a backup's.
func (r Row) WaitsForLock() bool {
	state := r["state"]
	return strings.HasPrefix(state, "Waiting") &&
		(strings.HasSuffix(state, " lock") || strings.HasSuffix(state, "table flush"))
}

// WaitsForBackup reports whether a session waits for a backup's lock, or is a backup that waits to take it.
func (r Row) WaitsForBackup() bool { return r["state"] == "Waiting for backup lock" }

// WaitsToLockAll reports whether a client waits to lock all tables, as a backup does before it reads the position.
func (r Row) WaitsToLockAll() bool {
	statement := strings.ToLower(r["info"])
	return r.WaitsForLock() && (strings.HasPrefix(statement, "flush") || strings.HasPrefix(statement, "backup"))
}

// MayCommit reports whether a session could be in the middle of a commit.
func (r Row) MayCommit() bool {
	return r["command"] != "Sleep" && r["command"] != "Daemon" && !r.IsBinlogDump() && !r.WaitsForLock() &&
		r["state"] != "Waiting for work from SQL thread"
}

// AllAppliersLocked reports whether every applier thread that has work waits for a lock. If one is running, the others
// may be waiting for its locks, and terminating clients would not help.
func AllAppliersLocked(sessions []Row, rowWaits int) bool {
	busy := 0
	tableWaits := 0
	for _, s := range sessions {
		switch state := s["state"]; {
		case s["user"] != "system user" || s["command"] == "Daemon" || s["command"] == "Slave_IO":
		case s.WaitsForLock():
			tableWaits++
		case !strings.HasPrefix(state, "Waiting") && !strings.HasPrefix(state, "Slave has read all"):
			busy++ // or waiting for a row lock, which has no state of its own
		}
	}
	return busy+tableWaits > 0 && busy <= rowWaits
}
