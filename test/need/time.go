package need

import (
	"os"
	"testing"
)

const (
	// FullVariable names the environment variable that requests the slow tests and the full depth, with the value 1.
	FullVariable = "WITNESSD_FULL"
	// FullTier begins the skip message of [Time].
	FullTier = "left to make check"
)

// IsFull reports whether the slow tests run. A request for the end-to-end tests implies it.
func IsFull() bool { return os.Getenv(FullVariable) == "1" || Requested() }

// Time moves a test from `make test` to `make check`. It is for searches, exhaustive sweeps and tests that wait in real
// time.
func Time(t testing.TB) {
	t.Helper()
	if !IsFull() {
		t.Skip(FullTier + "; to run it with go test, set " + FullVariable + "=1")
	}
}

// Depth returns how much of a random or exhaustive test runs: a sample in `make test`, and all in `make check`.
func Depth[T any](sample, full T) T {
	if IsFull() {
		return full
	}
	return sample
}
