package emergency

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// checkInterval is the time from the start of one round of checks to the start of the next.
	checkInterval = 2 * time.Second
	// maxRoundTime is how long a round may take before the previous result no longer counts. Together with checkInterval
	// it is less than the five seconds within which a check that hangs must be reported.
	maxRoundTime = 2500 * time.Millisecond
	// maxResultAge is how long a result is valid, from its round's start. Polling may have paused, or the round
	// may have been slow.
	maxResultAge = 6 * time.Second
	// roundTimeout cancels a hung round, so that a new one can start.
	roundTimeout = 10 * time.Second
)

// Monitor runs readiness checks in the background and keeps their latest result. A result that is missing or stale
// counts as not ready. The zero value is ready to use.
type Monitor struct {
	mu      sync.Mutex
	subject string
	since   time.Time // when the subject was first seen
	running time.Time // start of the running round; zero if none
	started time.Time // start of the round whose result is kept; zero if none for this subject
	result  []engine.Warning
}

// Round is one round of checks, usually the Check of each plan that the instance's role may need.
type Round func(ctx context.Context) []engine.Warning

// Warnings returns the latest result without waiting, and starts the next round if one is due. Call it with every poll.
//
// subject identifies what is checked, such as the server's run and its role: a result for another subject is
// discarded. spawn runs a function on a new goroutine, or returns false if it cannot do so now. The round's context
// keeps the values of ctx, but not its deadline.
func (m *Monitor) Warnings(ctx context.Context, subject string, spawn func(func()) bool, round Round) []engine.Warning {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := clock.Now()
	if subject != m.subject || m.since.IsZero() {
		m.subject, m.since, m.started, m.result = subject, now, time.Time{}, nil
	}
	if m.running.IsZero() && now.Sub(m.started) >= checkInterval &&
		spawn(func() { m.run(context.WithoutCancel(ctx), subject, now, round) }) {
		m.running = now
	}
	switch slow := !m.running.IsZero() && now.Sub(m.running) > maxRoundTime; {
	case m.started.IsZero() && now.Sub(m.since) <= maxResultAge:
		return []engine.Warning{{
			Code: "checks_pending", Severity: engine.SeverityNotice, NotReady: true, BlocksSwitchover: true,
			Text: "the first readiness checks are still running",
		}}
	case slow, now.Sub(m.started) > maxResultAge:
		return append(slices.Clone(m.result), engine.Warning{
			Code: "checks_stale", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text:   fmt.Sprintf("the readiness checks take more than %v", maxRoundTime),
			Remedy: "check whether the database or its disks hang",
		})
	}
	return slices.Clone(m.result)
}

func (m *Monitor) run(ctx context.Context, subject string, started time.Time, round Round) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	result := round(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = time.Time{}
	if subject == m.subject && !started.Before(m.since) {
		m.started, m.result = started, result
	}
}
