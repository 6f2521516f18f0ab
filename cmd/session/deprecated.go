// Package session forwards to internal/hangup.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package session

import (
	"context"

	"github.com/witnessd/witnessd/internal/hangup"
)

// Outlive calls [hangup.Ignore].
func Outlive() { hangup.Ignore() }

// Unread calls [hangup.IgnoreBrokenPipe].
func Unread() (stop func()) { return hangup.IgnoreBrokenPipe() }

// Within calls [hangup.CancelOnHangup].
func Within(ctx context.Context) context.Context { return hangup.CancelOnHangup(ctx) }
