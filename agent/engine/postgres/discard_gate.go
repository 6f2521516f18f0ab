//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
)

// decideDiscard returns what may happen to diverged WAL (rule R28). s is its summary, or nil if it was not read.
func (f *follower) decideDiscard(lost walreport.Divergence, s *walreport.Summary) (datadir.Verdict, error) {
	evidence := datadir.Evidence{
		Own: lost.Own.Lineage(f.systemID, true),
		// Only the common part, because the primary may have other WAL on an identical timeline. Offset 0 means unknown.
		Primary:   lost.Own.UpTo(max(1, lost.Common.At)).Lineage(f.systemID, true),
		Requested: f.reclone,
	}
	evidence.Received = evidence.Own.End()
	if s != nil {
		// This covers the WAL after the divergence. Only a clone removes earlier WAL, and saves it in any case.
		evidence.NoUniqueCommits = s.Incomplete == "" && !s.HasCommits()
		evidence.Unacknowledged = lost.AllWaited(*s)
		evidence.Replicated = lost.Replicated
	}
	return datadir.Decide(f.peer, evidence)
}

// checkDiscard returns ErrKeepsCommits if the data directory must stay as it is. It precedes every rewind and clone.
func (f *follower) checkDiscard(ctx context.Context) error {
	lost := cmp.Or(f.lost, f.lostInFiles)
	if lost == nil || f.isRestoring() {
		return nil // A clone saves a directory that could not be compared, and warns of it.
	}
	if lost.Unverified {
		f.loadDivergence(lost)
	}
	lost.Replicated = lost.Replicated || f.hasReceivedUpTo(ctx, lost.Own.End().At)
	if _, err := f.decideDiscard(*lost, nil); err == nil {
		return nil
	}
	s := f.newSummary(*lost)
	if _, err := f.judgeTail(ctx, f.inst.Path("pg_wal"), *lost, &s); err != nil {
		// A primary that went back on the same timeline would later take this standby's position for a confirmation.
		if r, _ := f.currentRun(); r != nil {
			err = errors.Join(err, f.stopReceiver(ctx, r))
		}
		return fmt.Errorf("the WAL from %s to %s is kept: %w", s.From, s.To, errors.Join(err, f.saveDivergence(lost)))
	}
	return nil
}

// hasReceivedUpTo reports whether a running replica has streamed the end of its WAL, and so has not written it.
func (f *follower) hasReceivedUpTo(ctx context.Context, end pgwal.LSN) bool {
	r, _ := f.currentRun()
	if r == nil || !f.peer.Async || f.lost == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	rows, err := f.actionConn.Query(ctx, r, "select where pg_last_wal_receive_lsn() >= $1::pg_lsn", end.String())
	return err == nil && len(rows) > 0
}

// compareFiles compares the WAL files of a server that cannot be asked with the primary's history.
func (f *follower) compareFiles(ctx context.Context, primary pgwal.History) {
	c, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil || c.Damaged || f.inst.CheckUsable() != nil {
		return
	}
	dir := f.walDir(c.SegmentSize)
	own, err := dir.FindEnd(ctx, dir.LowerBound(c))
	if err != nil {
		f.log.WarnContext(ctx, "could not compare the local WAL with the primary's", slog.Any("error", err))
		return
	}
	f.lostInFiles = &walreport.Divergence{
		Own: own, Relation: pgwal.Relate(own, primary), SegmentSize: c.SegmentSize, Unverified: true,
	}
}

// checkTruncation allows a stopped standby's WAL to be cut at the end of its replay if no complete record follows.
func (f *follower) checkTruncation(replayed pgwal.Point) error {
	follows, err := f.walDir(f.lost.SegmentSize).HasRecord(f.lost.Own, replayed.At)
	if err != nil {
		return err
	}
	verdict, err := datadir.Decide(f.peer, datadir.Evidence{NoUniqueCommits: !follows})
	if err == nil && verdict != datadir.Delete {
		return errors.New("more WAL has arrived since the comparison with the primary")
	}
	return err
}
