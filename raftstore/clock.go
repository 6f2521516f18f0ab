package raftstore

import "time"

// now is this node's clock, for timeouts and for what is shown to people. Safety depends on it only where a restored
// group begins to count.
func now() time.Time { return time.Now() }
