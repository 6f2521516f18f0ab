package whole

import (
	"runtime/debug"
	"testing"
)

// TestMain makes garbage collection less frequent, because each cycle mostly scans the stacks of thousands of
// blocked goroutines.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}
