package cli

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// retryWhileRefused repeats a call while the witness refuses it for that reason, and returns the last refusal after
// the timeout. Unlike the retries of callUnary, these are not limited by --timeout.
func retryWhileRefused[A any](
	ctx context.Context, reason string, timeout time.Duration, call func() (*A, error),
) (*A, error) {
	const interval = 250 * time.Millisecond
	for deadline := clock.Now().Add(timeout); ; {
		a, err := call()
		refusal, refused := errors.AsType[*client.RefusalError](err)
		if !refused || refusal.Reason != reason || !clock.Now().Before(deadline) {
			return a, err
		}
		if clock.Sleep(ctx, interval) != nil {
			return nil, &client.CanceledError{}
		}
	}
}
