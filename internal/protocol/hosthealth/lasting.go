package hosthealth

import "time"

const (
	// lastingDelay is how long a fault of the link or the CPU must last to be named. It takes twice as long to clear.
	lastingDelay = 12 * time.Second
	// maxStep caps what one interval counts for, so that a single long one, as after a pause, proves nothing.
	maxStep = 6 * time.Second
)

// lasting turns observations into a steady finding.
type lasting struct {
	present bool
	score   time.Duration // from 0 to lastingDelay
}

func (l *lasting) add(seen bool, elapsed time.Duration) {
	step := min(elapsed, maxStep)
	if !seen {
		step = -step / 2
	}
	l.score = min(max(l.score+step, 0), lastingDelay)
	l.present = l.score == lastingDelay || (l.present && l.score > 0)
}
