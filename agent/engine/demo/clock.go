package demo

import (
	"context"
	"time"
)

// timeLeft returns the time until the deadline of ctx. The agent sets that deadline, using a clock that counts
// suspend.
func remaining(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return patience
	}
	return time.Until(deadline)
}
