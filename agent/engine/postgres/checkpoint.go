//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A checkpoint takes as long as the dirty buffers and the disk require, so none has a time limit here. Each shows its
// progress instead, and returns as soon as its context is canceled. The server then finishes it unobserved.

const (
	// quickCheckpoint is the acceptable duration of the shutdown checkpoint.
	quickCheckpoint = 200 * time.Millisecond
	// maxUrgentCheckpoints limits the checkpoints of a handover that cannot wait, such as that of a host's shutdown.
	maxUrgentCheckpoints = 3
	// checkpointReportInterval is below the shortest release timeout.
	checkpointReportInterval = 500 * time.Millisecond
)

// Checkpoint writes the dirty buffers of a primary that is about to hand over, and reports to
// [engine.Peer.OnCheckpoint]. Clients are not affected. HandOver then has only to write what they have changed since.
func (e *Engine) Checkpoint(ctx context.Context, peer engine.Peer) error {
	return e.runExclusive(ctx, "hand over", func(ctx context.Context) error {
		r, err := e.currentRun()
		if err != nil || r == nil {
			return err
		}
		return e.writeCheckpoints(ctx, r, peer, func(time.Duration) bool { return false })
	})
}

// shortenShutdown repeats checkpoints while clients write, so that little is left for the shutdown checkpoint.
func (e *Engine) shortenShutdown(ctx context.Context, r *postmaster.Run, peer engine.Peer) error {
	var series checkpointSeries
	err := e.writeCheckpoints(ctx, r, peer, func(took time.Duration) bool {
		return series.needsAnother(took) && (peer.Switchover || series.count < maxUrgentCheckpoints)
	})
	if err == nil && series.last > time.Second {
		e.log.WarnContext(ctx, "clients dirty buffers faster than checkpoints write them; the shutdown will be slow too",
			slog.Int("checkpoints", series.count), slog.Duration("last", series.last.Round(logPrecision)))
	}
	return err
}

// checkpointSeries decides when further checkpoints are pointless. Each writes what clients have dirtied during the one
// before, so they shrink unless the load outpaces the disk.
type checkpointSeries struct {
	count, setbacks int
	last, shortest  time.Duration
}

// needsAnother records a checkpoint. Every series ends, because all but two of its checkpoints must be a quarter
// shorter than any before. The first setback may be chance.
func (s *checkpointSeries) needsAnother(took time.Duration) bool {
	const maxSetbacks = 2
	s.count = s.count + 1
	s.last = took
	if s.count == 1 || took < s.shortest*3/4 {
		s.shortest = took
	} else {
		s.setbacks++
	}
	return took >= quickCheckpoint && s.setbacks < maxSetbacks
}

// writeCheckpoints writes one checkpoint, and more for as long as again returns true. It fails only if ctx is canceled,
// because a server that cannot write a checkpoint may be the reason for the handover.
func (e *Engine) writeCheckpoints(
	ctx context.Context, r *postmaster.Run, peer engine.Peer, again func(took time.Duration) bool,
) error {
	if peer.OnCheckpoint != nil {
		meter := newCheckpointMeter(e.sampleCheckpointer)
		meter.measure(ctx)
		defer peer.OnCheckpoint(protocol.TaskCheckpoint{})
		defer repeatUntilStopped(ctx, checkpointReportInterval, func(ctx context.Context) {
			peer.OnCheckpoint(meter.measure(ctx))
		})()
	}
	for {
		began := clock.Now()
		_, err := e.actionConn.Query(ctx, r, "checkpoint")
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("write a checkpoint: %w", context.Cause(ctx))
		case err != nil:
			e.log.WarnContext(ctx, "checkpoint failed; the shutdown will take longer", slog.Any("error", err))
			return nil
		case !again(clock.Since(began)):
			return nil
		}
	}
}

// checkpointSampler samples the checkpointer of this host or of the partner.
type checkpointSampler func(context.Context) (postmaster.Checkpointer, error)

// checkpointMeter turns samples of a checkpointer into progress.
type checkpointMeter struct {
	sample            checkpointSampler
	last              postmaster.Checkpointer
	written           int64
	advances          uint64
	began, advancedAt time.Time
}

func newCheckpointMeter(sample checkpointSampler) *checkpointMeter {
	now := clock.Now()
	return &checkpointMeter{sample: sample, advances: 1, began: now, advancedAt: now}
}

// measure takes a sample. The first is the baseline. A checkpointer that cannot be sampled does not advance.
func (m *checkpointMeter) measure(ctx context.Context) protocol.TaskCheckpoint {
	const noticeableStall = 5 * time.Second
	s, err := m.sample(ctx)
	now := clock.Now()
	elapsed := now.Sub(m.began).Round(time.Second)
	if err != nil {
		return protocol.TaskCheckpoint{Advances: m.advances, Detail: fmt.Sprintf("running for %v", elapsed)}
	}
	if s.MovedSince(m.last) {
		m.written = m.written + s.Written - m.last.Written
		m.advances = m.advances + 1
		m.advancedAt = now
	}
	m.last = s
	detail := fmt.Sprintf("%s written in %v", engine.Bytes(m.written), elapsed)
	if stalled := now.Sub(m.advancedAt); stalled >= noticeableStall {
		detail += fmt.Sprintf(", no progress for %v", stalled.Round(time.Second))
	}
	return protocol.TaskCheckpoint{Advances: m.advances, Detail: detail}
}

func (e *Engine) sampleCheckpointer(context.Context) (postmaster.Checkpointer, error) {
	return postmaster.SampleCheckpointer(e.cfg.DataDir)
}

// checkpointerRequest asks the partner's agent for a sample, which the replication role cannot get from the server.
const checkpointerRequest = "checkpointer"

// ReadCatalog implements [engine.CatalogReader]. Standbys read catalogs from the server, and ask only for the progress
// of a checkpoint here.
func (e *Engine) ReadCatalog(ctx context.Context, request []byte) ([]byte, error) {
	if string(request) != checkpointerRequest {
		return nil, errors.New("the request is unknown; this agent may be of an earlier release")
	}
	s, err := e.sampleCheckpointer(ctx)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

func (f *follower) samplePrimaryCheckpointer(ctx context.Context) (s postmaster.Checkpointer, err error) {
	if f.peer.ReadCatalog == nil {
		return s, errors.ErrUnsupported
	}
	const sampleTimeout = 10 * time.Second // The primary is busy.
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	response, err := f.peer.ReadCatalog(ctx, []byte(checkpointerRequest))
	if err == nil {
		err = json.Unmarshal(response, &s)
	}
	return s, err
}

// reportCheckpoint shows the progress of a checkpoint as part of a step, until the returned function is called.
func (f *follower) reportCheckpoint(ctx context.Context, step, what string, sample checkpointSampler) (stop func()) {
	f.reportProgress(engine.Progress{Step: step, Detail: what})
	meter := newCheckpointMeter(sample) // The first sample comes later, so that a silent partner delays nothing.
	return repeatUntilStopped(ctx, progressInterval, func(ctx context.Context) {
		f.reportProgress(engine.Progress{Step: step, Detail: what + ": " + meter.measure(ctx).Detail})
	})
}

// reportPrimaryCheckpoint is reportCheckpoint for the checkpoint that a rewind or a clone needs on the primary.
func (f *follower) reportPrimaryCheckpoint(ctx context.Context, step string) (stop func()) {
	return f.reportCheckpoint(ctx, step, "waiting for a checkpoint on the primary", f.samplePrimaryCheckpointer)
}
