package witnessd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// leaderLog implements leader.Log on the Raft store.
type leaderLog struct {
	*raftstore.Store
	clock     func() pair.Instant
	committed func(after time.Duration)
}

// Propose wraps ErrNotProposed around errors that guarantee the entry is not in the log. After any other error
// the outcome is unknown.
func (l leaderLog) Propose(ctx context.Context, entry []byte) (any, error) {
	start := l.clock()
	result, err := l.Store.Propose(ctx, entry)
	if err == nil {
		l.committed(l.clock().Sub(start))
	}
	for _, harmless := range []error{
		raftstore.ErrNotLeader, raftstore.ErrTooBusy, raftstore.ErrTooLarge, raftstore.ErrClosed,
	} {
		if errors.Is(err, harmless) && !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			return nil, fmt.Errorf("%w: %w", leader.ErrNotProposed, err)
		}
	}
	return result, err
}
