//go:build linux

package mariadb

import (
	"bytes"
	"context"
	"os"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

const (
	// maxTestCommitSize bounds what one of the agent's commits adds to the binlog, in bytes.
	maxTestCommitSize = 1 << 10
	// maxBinlogSample is how much new binlog is searched for the agent's commits, in bytes.
	maxBinlogSample = 16 << 10
)

// binlogGrowth follows the end of the binlog, which holds nothing but commits.
type binlogGrowth struct {
	testCommits atomic.Int64 // that were begun or ended since the last reading

	file string
	size int64
}

// ReadProgress implements [engine.ProgressReader].
func (e *Engine) ReadProgress(ctx context.Context) (hosthealth.Progress, error) {
	switch r := e.lastRun(); {
	case r == nil || !r.CanWork():
		return hosthealth.NoProgress, engine.ErrHung
	case e.isConnectStalled(ctx, r):
	case e.health.growth.hasClientCommits(e.inst.ReadMeta().Binlog):
		return hosthealth.Committing, nil
	case process.IsSaturated(r.PID):
		return hosthealth.Computing, nil
	}
	return hosthealth.NoProgress, nil
}

// hasClientCommits reports whether the binlog has grown by more than the agents' test commits since the previous call.
// This agent counts its own, because the binlog may be encrypted. A mirror finds the primary's by their schema.
func (g *binlogGrowth) hasClientCommits(base string) bool {
	files, err := binlog.Files(base)
	if err != nil || len(files) == 0 {
		return false
	}
	file, err := os.Open(files[len(files)-1])
	if err != nil {
		return false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return false
	}
	from := g.size
	if file.Name() != g.file {
		from = info.Size() // A rotation is no commit.
	}
	g.file, g.size = file.Name(), info.Size()
	sample := make([]byte, max(0, min(g.size-from, maxBinlogSample)))
	n, _ := file.ReadAt(sample, from) // What cannot be read names no schema.
	own := max(g.testCommits.Swap(0), int64(bytes.Count(sample[:n], []byte(sqlconn.Schema+"\x00"))))
	return g.size-from > own*maxTestCommitSize
}
