package timing

import "time"

const (
	// windowMinutes is how long a Peak keeps a sample.
	windowMinutes = 10
	// maxSampleInterval is the longest pause between two samples that counts as measured: twice the longest report
	// interval.
	maxSampleInterval = 30 * time.Second
)

// Peak tracks the longest delay of the last ten minutes, in constant space and without a timer. T is an instant on
// the agent's clock, in nanoseconds. The zero value has measured nothing.
type Peak[T ~int64] struct {
	buckets [windowMinutes]bucket
	last    T // of the latest sample; 0: none
}

// bucket summarizes the samples of one minute.
type bucket struct {
	minute          int64
	worst, measured time.Duration
}

// Add records a delay that has ended now.
func (p *Peak[T]) Add(now T, delay time.Duration) {
	minute := int64(now) / int64(time.Minute)
	b := &p.buckets[max(0, minute)%windowMinutes]
	if b.minute != minute {
		*b = bucket{minute: minute}
	}
	if interval := time.Duration(now - p.last); p.last != 0 && interval <= maxSampleInterval {
		b.measured += interval
	}
	b.worst = max(b.worst, delay)
	p.last = now
}

// Read returns the longest recent delay, and for how much of the window there were samples.
func (p *Peak[T]) Read(now T) (worst, measured time.Duration) {
	for _, b := range &p.buckets {
		if int64(now)/int64(time.Minute)-b.minute < windowMinutes {
			worst = max(worst, b.worst)
			measured = measured + b.measured
		}
	}
	return worst, measured
}
