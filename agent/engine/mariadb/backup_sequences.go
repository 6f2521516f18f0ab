//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// A sequence reserves values even while a backup blocks commits. The backup's GTID then includes that reservation, but
// its data does not, so the clone would hand out the same values again after a failover.

// relogPollInterval is how often relogSequences checks whether its statement only waits for a mirror.
const relogPollInterval = 100 * time.Millisecond

func (e *Engine) readSequences(ctx context.Context) (all sqlconn.Sequences, err error) {
	err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		all, err = s.ReadSequences(ctx)
		return err
	})
	return all, err
}

// relogSequences writes the sequences that have changed during a backup to the binlog again. It does not wait for a
// mirror, which may be the very host that is being cloned.
func (e *Engine) relogSequences(ctx context.Context, before sqlconn.Sequences) error {
	now, err := e.readSequences(ctx)
	statement := now.RelogStatement(before)
	if err != nil || statement == "" {
		return err
	}
	done := make(chan error, 1)
	e.runInBackground(ctx, nil, func(ctx context.Context) {
		done <- e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
			return s.ExecAll(ctx, statement)
		})
	})
	err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		for {
			select {
			case err := <-done:
				return err
			case <-time.After(relogPollInterval):
			}
			// Behind any commit that waits for the mirror, the statement is queued, and is logged before the pair arms.
			if all, err := s.ProcessList(ctx); err != nil || slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror) {
				return err
			}
		}
	})
	if err != nil {
		return fmt.Errorf("log the sequences that changed during the backup: %w", err)
	}
	return nil
}
