//go:build linux

package postgres

import (
	"context"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// progressState is what ReadProgress keeps between calls.
type progressState struct {
	segmentSize atomic.Uint64 // from the last health check
	run         string
	commits     pgwal.CommitScanner
}

// ReadProgress implements [engine.ProgressReader]. It looks for commit records in the WAL files, because the WAL also
// grows while no client gets anything done.
func (e *Engine) ReadProgress(ctx context.Context) (hosthealth.Progress, error) {
	r := e.lastRun()
	p := &e.health.progress
	if r == nil || !r.CanWork() {
		return hosthealth.NoProgress, engine.ErrHung
	}
	if p.run != r.ID {
		p.run = r.ID
		p.commits = pgwal.CommitScanner{}
	}
	var committed, writesMuch bool
	if h, size := e.walEnd.Last(r.ID).History, p.segmentSize.Load(); h != nil && size > 0 {
		committed, writesMuch = p.commits.Scan(ctx, e.walDir(size), h)
	}
	switch {
	case e.isConnectStalled(ctx, r):
	case committed:
		return hosthealth.Committing, nil
	case writesMuch || process.IsSaturated(r.PID):
		return hosthealth.Computing, nil
	}
	return hosthealth.NoProgress, nil
}
