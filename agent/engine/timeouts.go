package engine

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// This file adapts the limits of health checks to a pair's timing profile. Like a deadline, the lease travels in
// the context, so that it reaches every check of every engine.

type leaseKey struct{}

// WithLease returns a context in which [ScaleTimeout] follows the given lease.
func WithLease(ctx context.Context, lease time.Duration) context.Context {
	return context.WithValue(ctx, leaseKey{}, lease)
}

// ScaleTimeout applies [lease.Timing.Scale] with the lease of ctx. Without a lease it returns limit.
func ScaleTimeout(ctx context.Context, limit time.Duration) time.Duration {
	duration, _ := ctx.Value(leaseKey{}).(time.Duration)
	return lease.Timing{Lease: duration}.Scale(limit)
}
