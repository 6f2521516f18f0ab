// Package session forwards to internal/hangup.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package session

import (
	"context"

	"github.com/witnessd/witnessd/internal/hangup"
)

// Outlive calls [hangup.Outlive].
func Outlive() { hangup.Ignore() }

// Unread calls [hangup.Unread].
func Unread() (stop func()) { return hangup.IgnoreBrokenPipe() }

// Within calls [hangup.Within].
func Within(ctx context.Context) context.Context { return hangup.CancelOnHangup(ctx) }
