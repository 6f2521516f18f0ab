package engine

import "time"

const (
	// StallThreshold is the shortest delay that counts as a stall. Healthy disks pause briefly from time to time.
	StallThreshold = time.Second
	// stallStep caps what one health check adds to a stall, so that a paused agent does not blame the database.
	stallStep = 1200 * time.Millisecond
)

// Trial tracks a recurring probe of a server, to detect when it stops completing. The zero value is ready to use.
type Trial struct {
	underway bool
	Ended    time.Time     // when the last attempt finished
	Waited   time.Duration // how long the current attempt has been pending
	Failed   string        // the last attempt's error, or ""
}

// Wait adds the elapsed time to a pending attempt, or calls try to start one if it is due.
func (t *Trial) Wait(passed time.Duration, due bool, try func() bool) {
	switch {
	case t.underway:
		t.Waited += min(passed, stallStep)
	case due && try():
		t.underway = true
		t.Waited = 0
	}
}

// End records the result of the pending attempt.
func (t *Trial) End(at time.Time, failed string) { *t = Trial{Ended: at, Failed: failed} }

// Stall returns how long the current attempt has been pending, or 0 below StallThreshold.
func (t *Trial) Stall() time.Duration {
	if !t.underway || t.Waited < StallThreshold {
		return 0
	}
	return t.Waited
}
