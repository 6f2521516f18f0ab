package client

import (
	"context"
	"time"
)

// now is used only for timeouts. No lease depends on it, so it may stand still while the machine is suspended.
func now() time.Time { return time.Now() }

// sleep waits for d or until ctx ends, and reports whether ctx is still live.
func sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return ctx.Err() == nil
}
