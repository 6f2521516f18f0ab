// Package virtualtime forwards to testing/synctest.
//
// Deprecated: use [synctest.Test]. This path only keeps programs written for earlier releases compiling.
package virtualtime

import (
	"testing"
	"testing/synctest"
)

// Test calls [synctest.Test].
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}
