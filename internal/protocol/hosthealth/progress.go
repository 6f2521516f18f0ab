package hosthealth

import "time"

const (
	// progressTimeout is how long one reading of progress counts. An overloaded server commits in bursts.
	progressTimeout = 3 * time.Second
	// ComputingTimeout is how long CPU use alone excuses a server that neither answers nor commits. A server whose
	// sessions all spin looks the same as one whose sessions all compute.
	ComputingTimeout = time.Minute
)

// ProgressTracker turns single readings into recent progress. Times count from any fixed point before the first call.
// The zero value has seen no progress.
type ProgressTracker struct {
	committingUntil, computingUntil time.Duration
	provedAt                        time.Duration // the last answer or commit, or else the first reading
}

// AddAnswer records that the database has answered, however late.
func (t *ProgressTracker) AddAnswer(now time.Duration) { t.provedAt = now }

// AddReading records what the database has done since the previous reading.
func (t *ProgressTracker) AddReading(p Progress, now time.Duration) {
	if p == Committing || t.provedAt == 0 {
		t.provedAt = now
	}
	switch p {
	case Committing:
		t.committingUntil = now + progressTimeout
	case Computing:
		t.computingUntil = min(now+progressTimeout, t.provedAt+ComputingTimeout)
	case NoProgress:
	}
}

// Progress returns the best progress that still counts.
func (t *ProgressTracker) Progress(now time.Duration) Progress {
	switch {
	case now < t.committingUntil:
		return Committing
	case now < t.computingUntil:
		return Computing
	}
	return NoProgress
}
