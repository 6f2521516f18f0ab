package supervisor

import (
	"testing"
	"time"
)

func TestMeter(t *testing.T) {
	const unknown = -1
	var m CommitMeter
	for _, step := range []struct {
		second          int64
		timeline, count uint64
		want            float32
	}{
		{1, 1, 1000, unknown}, {4, 1, 1300, 100}, {6, 1, 1500, 100}, {9, 1, 1800, 100},
		{11, 1, 1800, 60}, {16, 1, 1800, 0}, // commits have stopped
		{17, 1, 5, unknown}, {22, 1, 15, 2}, // the count was reset
		{90, 2, 9000, unknown}, // promoted again
	} {
		got := float32(unknown)
		if rate := m.Add(step.timeline, step.count, time.Unix(step.second, 0)); rate != nil {
			got = *rate
		}
		if got != step.want {
			t.Errorf("%+v: the rate is %v", step, got)
		}
	}
}
