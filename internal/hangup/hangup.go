// Package hangup says what becomes of a program when the session ends from which it was started: a terminal is closed,
// or a connection of ssh is lost.
package hangup

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Within returns a context that ends with the session too, so that a command cleans up as it does when it is told to
// stop. One that was started with nohup goes on.
func Within(ctx context.Context) context.Context {
	if signal.Ignored(syscall.SIGHUP) {
		return ctx
	}
	// The signal is never given back: the terminal sends it and then its shell does, and the second would end the
	// program in the middle of its cleaning up.
	ctx, _ = signal.NotifyContext(ctx, syscall.SIGHUP)
	return ctx
}

// Outlive has the program go on when its session ends, and when whoever reads its log does. Either would end it on the
// spot, and what others rely on must not end because somebody logs out.
func Outlive() { signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE) }

// Unread has the program go on when nobody reads any more what it writes, until stop is called.
func Unread() (stop func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGPIPE)
	return func() { signal.Stop(c) }
}
