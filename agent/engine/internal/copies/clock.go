//go:build linux

package copies

import "time"

// now is the wall clock: it names what is kept, and says when a clone may be tried again.
func now() time.Time { return time.Now() }
