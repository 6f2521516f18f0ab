package lease

import (
	"slices"
	"time"
)

// LagTracker samples a primary's WAL or binlog position to estimate the age of the oldest unreplicated commit.
// The zero value is ready.
type LagTracker struct {
	role     Role
	timeline uint64
	samples  []lagSample // oldest first; if sure, the mirror has flushed up to the first
	sure     bool
	// aloneUntil is the log position of the last commit that did not wait for the mirror, or 0 once the mirror has it.
	aloneUntil uint64
	wasAlone   bool // at the previous sample
}

type lagSample struct {
	at  Instant // the last health check that saw this position
	end uint64
}

// maxLagSamples bounds memory while a mirror is down for days. Beyond it every second sample is dropped, which
// slightly overstates ages.
const maxLagSamples = 64

// AddSample records one of the health checks, which run at the given interval, and returns the lag. more means that age
// is a lower bound, because the mirror may have been behind before the oldest sample.
func (l *LagTracker) AddSample(e *Observation, interval time.Duration) (age time.Duration, more bool) {
	if n := len(l.samples); n > 0 && e.Began < l.samples[n-1].at {
		return 0, false // arrived out of order
	}
	if e.Role != RolePrimary || e.Position == 0 {
		if e.Role != RoleNone {
			l.role = e.Role
			l.samples = nil
			l.aloneUntil = 0
			l.wasAlone = false
		}
		return 0, false
	}
	if e.Timeline != l.timeline || len(l.samples) == 0 {
		// A newly promoted mirror has nothing yet that its former primary lacks.
		l.sure = l.role == RoleMirror || (l.sure && len(l.samples) > 0)
		l.timeline = e.Timeline
		l.samples = nil
	}
	l.role = e.Role
	if n := len(l.samples); n > 0 && e.Position == l.samples[n-1].end {
		l.samples[n-1].at = e.Began
	} else {
		l.samples = append(l.samples, lagSample{at: e.Began, end: e.Position})
	}
	if e.MirrorAttached && e.MirrorFlushed > 0 {
		for len(l.samples) > 1 && l.samples[1].end <= e.MirrorFlushed {
			l.samples = l.samples[1:]
		}
		l.sure = l.samples[0].end <= e.MirrorFlushed // a reverted mirror returns with less
	}
	if len(l.samples) > maxLagSamples {
		l.samples = thinSamples(l.samples)
	}
	if !l.trackAloneCommits(e) {
		return 0, false
	}
	// A commit since the start of the health check is not known to be on the mirror.
	return max(e.Began.Sub(l.samples[0].at), interval), !l.sure
}

// trackAloneCommits reports whether the mirror may lack a commit that did not wait for it. That outlasts the change to
// waiting commits, which the witness may never have seen released.
func (l *LagTracker) trackAloneCommits(e *Observation) bool {
	alone := e.Commits == CommitsAlone
	if alone || l.wasAlone {
		l.aloneUntil = e.Position
	}
	l.wasAlone = alone
	if !alone && e.MirrorAttached && e.MirrorFlushed >= min(l.aloneUntil, e.Position) {
		l.aloneUntil = 0
	}
	return l.aloneUntil > 0
}

// thinSamples keeps the first sample, the last, and every second one in between.
func thinSamples(marks []lagSample) []lagSample {
	kept := slices.Clone(marks[:1])
	for i := 2; i < len(marks)-1; i += 2 {
		kept = append(kept, marks[i])
	}
	return append(kept, marks[len(marks)-1])
}
