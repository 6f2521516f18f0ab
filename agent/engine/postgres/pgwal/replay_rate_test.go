//go:build linux

package pgwal

import (
	"testing"
	"time"
)

// TestReplayRate checks that the replay rate excludes idle time and never exceeds the observed rate.
func TestReplayRate(t *testing.T) {
	const mb = 1 << 20
	start := time.Now()
	for _, c := range []struct {
		name  string
		feed  func(see func(replayed, received LSN, ms int))
		left  int64
		least time.Duration
		most  time.Duration
	}{
		{"nothing is known", func(func(_, _ LSN, _ int)) {}, 80 * mb, 9 * time.Second, 11 * time.Second},
		{"keeps up with a light load", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*1000), LSN(i*1000), i*200)
			}
		}, 80 * mb, 9 * time.Second, 11 * time.Second},
		{"keeps up with a heavy load", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*8*mb), LSN(i*8*mb), i*200)
			}
		}, 80 * mb, 1900 * time.Millisecond, 2100 * time.Millisecond},
		{"is behind, and slow", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*mb/5), 900*mb, i*200)
			}
		}, 80 * mb, 75 * time.Second, 85 * time.Second},
		{"was blocked for a long time", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*mb), 900*mb, i*200)
			}
			for i := range 500 {
				see(LSN(49*mb), 900*mb, 10_000+i*200)
			}
		}, 80 * mb, 15 * time.Second, 17 * time.Second},
		{"less than a second", func(func(_, _ LSN, _ int)) {}, mb, 0, 0},
	} {
		p := ReplayRate{}
		c.feed(func(replayed, received LSN, ms int) {
			p.AddSample(replayed, received, start.Add(time.Duration(ms)*time.Millisecond))
		})
		if took := p.EstimateDuration(c.left); took < c.least || took > c.most {
			t.Errorf("%s: %v, not %v to %v", c.name, took, c.least, c.most)
		}
	}
}
