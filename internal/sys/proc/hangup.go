package proc

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// This file handles SIGHUP and SIGPIPE, which arrive when a terminal is closed or an ssh connection is lost.

// CancelOnHangup returns a context that SIGHUP cancels, so that a command cleans up. Under nohup the signal stays
// ignored.
func CancelOnHangup(ctx context.Context) context.Context {
	if signal.Ignored(syscall.SIGHUP) {
		return ctx
	}
	// The handler stays installed: both terminal and shell send SIGHUP, and the second would kill the cleanup.
	ctx, _ = signal.NotifyContext(ctx, syscall.SIGHUP)
	return ctx
}

// IgnoreHangup ignores SIGHUP and SIGPIPE, so that a daemon survives a logout or the exit of its log reader.
func IgnoreHangup() { signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE) }

// IgnoreBrokenPipe ignores SIGPIPE until stop is called.
func IgnoreBrokenPipe() (stop func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGPIPE)
	return func() { signal.Stop(c) }
}
