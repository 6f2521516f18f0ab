//go:build linux

package mariadb

import (
	"testing"
	"time"
)

func TestEnoughApplied(t *testing.T) {
	for _, test := range []struct {
		left   int64
		waited time.Duration
		want   bool
	}{{20, 0, true}, {21, 0, false}, {260, 4 * time.Second, false}, {260, 5 * time.Second, true},
		{501, 10 * time.Second, false}} {
		if got := enoughApplied(test.left, test.waited); got != test.want {
			t.Errorf("%d after %v: %v", test.left, test.waited, got)
		}
	}
}

// TestBacklog checks that the estimate follows the applier's full speed, the bytes, and the time without progress.
func TestBacklog(t *testing.T) {
	var b backlog
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	step := func(after time.Duration, left int64, applied uint64, locked bool, bytes int64, want time.Duration) {
		t.Helper()
		at = at.Add(after)
		b.update(left, applied, locked, at)
		if got := b.estimate(left, bytes, at); got != want {
			t.Errorf("%d left after %d: %v, want %v", left, applied, got, want)
		}
	}
	step(0, 10_000, 0, false, 0, 10_000/assumedRate*time.Second)
	step(time.Second, 9_000, 1_000, false, 0, 9*time.Second)
	step(time.Minute, 9_000, 1_000, true, 0, 9*time.Second) // A backup's lock does not count as work.
	step(time.Second, 0, 10_000, false, 0, 0)
	step(time.Second, 1, 10_001, false, 3*assumedThroughput, 3*time.Second)
	step(time.Minute, 1, 10_001, false, 0, time.Minute)
}
