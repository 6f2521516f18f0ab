//go:build linux

package process

import "time"

// now is Go's clock: it bounds waits of milliseconds, in which a machine that sleeps is none that serves.
func now() time.Time { return time.Now() }

func since(t time.Time) time.Duration { return time.Since(t) }
