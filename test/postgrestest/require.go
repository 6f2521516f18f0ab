package postgrestest

import (
	"os"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// Require returns the directory of PostgreSQL's binaries. It skips the test unless WITNESSD_E2E is 1, as in `make e2e`.
// Where PostgreSQL is missing it skips the test too, or fails it in CI. It installs nothing.
func Require(t testing.TB) string {
	t.Helper()
	if major := os.Getenv(MajorVariable); major != "" {
		return RequireMajor(t, major)
	}
	dir, err := Binaries()
	need.Found(t, err)
	return dir
}

// RequireMajor is Require for one major version.
func RequireMajor(t testing.TB, major string) string {
	t.Helper()
	dir, err := BinariesOf(major)
	need.Found(t, err)
	return dir
}
