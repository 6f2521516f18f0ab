//go:build linux

package mariadb

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A bulk load is copied to the binlog and synced while all other commits, including the agent's, queue behind it.
// The disk is not hung, so the commit is allowed the time that a slow disk would need.

// slowDiskThroughput is in bytes per second.
const slowDiskThroughput = 20 << 20

// largeCommit describes the commit that is being written. health.mu guards it.
type largeCommit struct {
	measuring bool
	bytes     int64
	deadline  time.Time // by which those bytes should be on disk
}

// writesLargeCommitLocked reports whether a commit's size explains a stall. It measures in the background, because the
// disk may hang after all.
func (e *Engine) writesLargeCommitLocked(ctx context.Context, r *process.Run, at time.Time) bool {
	h := &e.health
	if !h.large.measuring {
		h.large.measuring = e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
			bytes, _ := bytesAfterLastCommit(ctx, e.checkConn, e.inst.ReadMeta().Binlog) // Unknown explains nothing.
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.run != r.ID {
				return
			}
			h.large.measuring = false
			if bytes > h.large.bytes {
				h.large.bytes, h.large.deadline = bytes, clock.Now().Add(time.Duration(bytes/slowDiskThroughput)*time.Second)
			}
		})
	}
	return at.Before(h.large.deadline)
}

// bytesAfterLastCommit returns the size of the binlog's file minus the end of its last commit. That is negative if the
// server has failed to write a commit.
func bytesAfterLastCommit(ctx context.Context, conn *sqlconn.Session, binlog string) (int64, error) {
	// SHOW MASTER STATUS would wait for a running commit.
	rows, err := conn.Query(ctx, "show global status like 'Binlog_snapshot_%'")
	if err != nil {
		return 0, err
	}
	status := sqlconn.Row{}
	for _, found := range rows {
		status[strings.ToLower(found["variable_name"])] = found["value"]
	}
	committed, err := strconv.ParseInt(status["binlog_snapshot_position"], 10, 64)
	if err != nil {
		return 0, err
	}
	file, err := os.Stat(filepath.Join(filepath.Dir(binlog), status["binlog_snapshot_file"]))
	if err != nil {
		return 0, err
	}
	return file.Size() - committed, nil
}
