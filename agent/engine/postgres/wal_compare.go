//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

// Two hosts that were promoted apart can have the same timeline numbers and switch points and yet other
// bytes: after a forced failover to a mirror that stood at the very place where its partner had been promoted
// before. Neither PostgreSQL nor pg_rewind tells such logs apart, and a mirror that goes on from a wrong
// place is silently corrupt. So the last bytes before the point from which it would go on are compared.

var (
	// errWALDiffers means that the logs differ although their histories agree.
	errWALDiffers = errors.New("both hosts have the same timeline history but different WAL")
	// errWALRemoved means that the primary has no longer what the mirror would go on from.
	errWALRemoved = errors.New("the primary has removed WAL that the mirror needs")
	// errLocalWALMissing means that this host has no longer the log from before the logs parted, without which nothing can
	// undo what only it has.
	errLocalWALMissing = errors.New("this host's WAL does not reach back to the point of divergence")
)

// sameTail compares the bytes before p in the instance's own log and in the upstream's.
func (e *Engine) sameTail(
	ctx context.Context, u *sqlconn.Upstream, own pgwal.History, p pgwal.LSN, segmentSize uint64,
) error {
	if p == 0 {
		return errWALDiffers
	}
	part := own.Before(p)
	start := max((p - 1).Page(), part.Begin)
	mine, err := e.ownBytes(own, start, p, segmentSize)
	if err != nil {
		return err
	}
	theirs, err := u.Fetch(ctx, part.Timeline, start, p)
	if sqlconn.HasCode(err, sqlconn.CodeUndefinedFile) {
		return errWALRemoved
	}
	if err != nil {
		return fmt.Errorf("read the primary's WAL before %v: %w", p, err)
	}
	if !bytes.Equal(mine, theirs) {
		return fmt.Errorf("before %v of timeline %d %w", p, part.Timeline, errWALDiffers)
	}
	return nil
}

// ownBytes reads a stretch of a segment file. The newest timeline's file is asked first: the segment in which
// a timeline begins has a copy of what was before.
func (e *Engine) ownBytes(own pgwal.History, start, end pgwal.LSN, segmentSize uint64) ([]byte, error) {
	for _, part := range slices.Backward(own) {
		f, err := os.Open(e.inst.Path("pg_wal/" + pgwal.SegmentName(part.Timeline, start, segmentSize)))
		if err != nil {
			continue
		}
		defer f.Close()
		text := make([]byte, end-start)
		if _, err := f.ReadAt(text, int64(uint64(start)%segmentSize)); err != nil {
			return nil, fmt.Errorf("read the local WAL before %v: %w", end, err)
		}
		return text, nil
	}
	return nil, fmt.Errorf("%w: %v", errLocalWALMissing, end)
}
