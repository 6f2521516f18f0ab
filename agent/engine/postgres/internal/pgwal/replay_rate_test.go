//go:build linux

package pgwal

import (
	"testing"
	"time"
)

// TestPace: a replay's pace is what it did while it had something to do, and never more than it was seen to do.
func TestPace(t *testing.T) {
	const mb = 1 << 20
	start := time.Now()
	for _, c := range []struct {
		name  string
		looks func(see func(replayed, received LSN, ms int))
		left  int64
		least time.Duration
		most  time.Duration
	}{
		{"nothing is known", func(func(_, _ LSN, _ int)) {}, 80 * mb, 9 * time.Second, 11 * time.Second},
		{"keeps up with little", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*1000), LSN(i*1000), i*200)
			}
		}, 80 * mb, 9 * time.Second, 11 * time.Second},
		{"keeps up with much", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*8*mb), LSN(i*8*mb), i*200)
			}
		}, 80 * mb, 1900 * time.Millisecond, 2100 * time.Millisecond},
		{"is behind, and slow", func(see func(_, _ LSN, _ int)) {
			for i := range 50 {
				see(LSN(i*mb/5), 900*mb, i*200)
			}
		}, 80 * mb, 75 * time.Second, 85 * time.Second},
		{"was held up for long", func(see func(_, _ LSN, _ int)) {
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
		c.looks(func(replayed, received LSN, ms int) {
			p.AddSample(replayed, received, start.Add(time.Duration(ms)*time.Millisecond))
		})
		if took := p.EstimateDuration(c.left); took < c.least || took > c.most {
			t.Errorf("%s: %v, not %v to %v", c.name, took, c.least, c.most)
		}
	}
}
