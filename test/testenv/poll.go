package testenv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file waits for a condition in real time. The condition is tried at least once.

const defaultInterval = 100 * time.Millisecond

// Poll calls try until it returns nil. After the timeout, or when ctx is done, it returns the last error.
func Poll(ctx context.Context, timeout time.Duration, try func() error) error {
	return PollEvery(ctx, defaultInterval, timeout, try)
}

// PollEvery is Until with another pause between the attempts.
func PollEvery(ctx context.Context, interval, timeout time.Duration, try func() error) error {
	for began := time.Now(); ; {
		err := try()
		if err == nil {
			return nil
		}
		if time.Since(began) > timeout || clock.Sleep(ctx, interval) != nil {
			return fmt.Errorf("after %v: %w", time.Since(began).Round(interval), errors.Join(err, ctx.Err()))
		}
	}
}

// Eventually reports whether done returns true within the timeout.
func Eventually(ctx context.Context, timeout time.Duration, done func() bool) bool {
	return Poll(ctx, timeout, func() error { return Want(done(), "not yet") }) == nil
}

// Want returns nil if ok is true, and otherwise the formatted error.
func Want(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
