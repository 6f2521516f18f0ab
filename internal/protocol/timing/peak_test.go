package timing

import (
	"testing"
	"time"
)

func TestPeak(t *testing.T) {
	var p Peak[time.Duration]
	now := time.Hour
	for _, step := range []struct {
		name                    string
		pause, sampled, delay   time.Duration
		wantWorst, wantMeasured time.Duration
	}{
		{"the first sample covers no time", 0, time.Second, 900, 900, 0},
		{"a peak stays", 0, 9 * time.Minute, 5, 900, 9 * time.Minute},
		{"and expires", 0, time.Minute, 5, 5, 9*time.Minute + 2*time.Second},
		{"also without samples", 10 * time.Minute, 0, 0, 0, 0},
		{"an outage is not measured", 0, 3 * time.Second, 7, 7, 2 * time.Second},
	} {
		now += step.pause
		for range step.sampled / time.Second {
			now += time.Second
			p.Add(now, step.delay)
		}
		if worst, measured := p.Read(now); worst != step.wantWorst || measured != step.wantMeasured {
			t.Errorf("%s: worst %v, measured for %v", step.name, worst, measured)
		}
	}
}
