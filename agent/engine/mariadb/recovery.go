//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Crash recovery stops at a corrupt event, as after a kill on a full disk (space_waits.go), but the server still
// starts. Its GTIDs then go back, while its tables keep most of the later commits. Both hosts would have the same GTIDs
// and different rows, so such a binlog counts as reverted (reverted_disk.go).

// findLastOwnCommit returns the last commit in a former primary's binlog. A standby's unsynced binlog may have holes
// after a power loss, and is reset in any case.
func (e *Engine) findLastOwnCommit() (binlog.Commit, error) {
	was := e.inst.ReadMeta()
	if (!was.WroteLast() && !e.inst.LossAccepted(was)) || e.rebootedUnsynced(was) {
		return binlog.Commit{}, nil
	}
	last, err := binlog.FindLastCommit(was.Binlog)
	if err != nil {
		return last, fmt.Errorf("check the binlog for corruption: %w", err)
	}
	return last, nil
}

// postponeExpiry keeps the next start from purging the file of a commit, however long the host was down. The file may
// be that commit's only copy, and the only proof of corruption.
func (e *Engine) postponeExpiry(last binlog.Commit) {
	if last.File != "" { // If Chtimes fails, the server cannot purge the file either.
		_ = e.user.Do(func() error { return os.Chtimes(last.File, time.Time{}, clock.Now()) })
	}
}

// detectIncompleteRecovery checks a read-only server, including one that was started manually.
func (e *Engine) detectIncompleteRecovery(ctx context.Context) error {
	found, err := e.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
	if err != nil || found["closed"] == "0" {
		return err
	}
	last, err := e.findLastOwnCommit()
	if err != nil {
		return err
	}
	return e.recordIfUnrecovered(ctx, last)
}

// recordIfUnrecovered records a mismatch if the server's GTIDs lack a commit that was found in its binlog before.
func (e *Engine) recordIfUnrecovered(ctx context.Context, last binlog.Commit) error {
	if last == (binlog.Commit{}) {
		return nil
	}
	logged, _, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	corruption := last.CheckReached(logged)
	if corruption == nil {
		return nil
	}
	if err := e.inst.RecordMismatch(corruption.Error()); err != nil {
		return fmt.Errorf("record that %w: %w; free some space, but do not purge the binlog", corruption, err)
	}
	return nil
}
