//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Two hosts that were promoted independently can have identical timeline histories but different WAL, for example after
// a forced failover to a mirror at the exact LSN of its partner's earlier promotion. Neither PostgreSQL nor pg_rewind
// detects that, and the standby would be silently corrupted. The engine therefore compares the last bytes before the
// LSN at which streaming would resume.

var (
	// errWALDiffers means that the WAL differs although the timeline histories agree.
	errWALDiffers = errors.New("both hosts have the same timeline history but different WAL")
	// errWALRemoved means that the primary has removed WAL that the mirror needs.
	errWALRemoved = errors.New("the primary has removed WAL that the mirror needs")
	// errLocalWALMissing means that this host lacks the WAL before the divergence, which a rewind needs.
	errLocalWALMissing = errors.New("this host's WAL does not reach back to the point of divergence")
)

// walReader returns a range of the primary's WAL.
type walReader func(ctx context.Context, timeline uint32, start, end pgwal.LSN) ([]byte, error)

// compareTail compares the bytes before p in the instance's own WAL and in the upstream's.
func (e *Engine) compareTail(
	ctx context.Context, fetch walReader, own pgwal.History, p pgwal.LSN, segmentSize uint64,
) error {
	if p == 0 {
		return errWALDiffers
	}
	part := own.Before(p)
	start := max((p - 1).Page(), part.Begin)
	mine, err := e.readLocalWAL(own, start, p, segmentSize)
	if err != nil {
		return err
	}
	theirs, err := fetch(ctx, part.Timeline, start, p)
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

// readLocalWAL reads a range of a segment file. It tries the newest timeline first, because a timeline's first
// segment includes a copy of the preceding WAL.
func (e *Engine) readLocalWAL(own pgwal.History, start, end pgwal.LSN, segmentSize uint64) ([]byte, error) {
	for _, part := range slices.Backward(own) {
		f, err := os.Open(e.inst.Path("pg_wal/" + pgwal.SegmentName(part.Timeline, start, segmentSize)))
		if err != nil {
			continue
		}
		defer f.Close()
		text := make([]byte, end-start)
		if _, err := f.ReadAt(text, int64(uint64(start)%segmentSize)); err != nil {
			return nil, copyFault{error: fmt.Errorf("read the local WAL before %v: %w", end, err)}
		}
		return text, nil
	}
	return nil, fmt.Errorf("%w: %v", errLocalWALMissing, end)
}
