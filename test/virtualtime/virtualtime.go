// Package virtualtime runs tests in virtual time.
package virtualtime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// alone serializes the bubbles that change GOMAXPROCS.
var alone sync.Mutex

// Test is synctest.Test, with GOMAXPROCS=1 under the race detector. In Go 1.26 a bubble's timers share detector
// state, and parallel access causes a segmentation fault (golang/go#78156). The detector relies on happens-before
// order, so it finds the same races. Go 1.27 does not need this.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceDetector {
		alone.Lock()
		defer alone.Unlock()
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}
