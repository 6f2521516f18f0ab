// Package poll waits for a condition in real time. The condition is tried at least once.
package poll

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

const defaultInterval = 100 * time.Millisecond

// Until calls try until it returns nil. After the timeout, or when ctx is done, it returns the last error.
func Until(ctx context.Context, timeout time.Duration, try func() error) error {
	return Every(ctx, defaultInterval, timeout, try)
}

// Every is Until with another pause between the attempts.
func Every(ctx context.Context, interval, timeout time.Duration, try func() error) error {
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

// True reports whether done returns true within the timeout.
func True(ctx context.Context, timeout time.Duration, done func() bool) bool {
	return Until(ctx, timeout, func() error { return Want(done(), "not yet") }) == nil
}

// Want returns nil if ok is true, and otherwise the formatted error.
func Want(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
