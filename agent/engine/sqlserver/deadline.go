package sqlserver

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Remaining returns the time until the deadline of ctx, capped at standard.
func Remaining(ctx context.Context, standard time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return standard
	}
	return min(deadline.Sub(clock.Now()), standard)
}

// expiredDeadline returns a deadline that immediately aborts I/O on a connection.
func expiredDeadline() time.Time { return time.Unix(1, 0) }

// deadlineAfter returns the time d from now.
func deadlineAfter(d time.Duration) time.Time { return clock.Now().Add(d) }
