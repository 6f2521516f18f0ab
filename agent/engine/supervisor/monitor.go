package supervisor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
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
	poller background.Poller[[]engine.Warning]
}

// Round is one round of checks, usually the Check of each plan that the instance's role may need.
type Round func(ctx context.Context) []engine.Warning

// Warnings returns the latest result without waiting, and starts the next round if one is due. Call it with every poll.
//
// subject identifies what is checked, such as the server's run and its role: a result for another subject is
// discarded.
func (m *Monitor) Warnings(
	ctx context.Context, subject string, start background.Starter, round Round,
) []engine.Warning {
	result, status := m.poller.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: subject, Interval: checkInterval, Timeout: roundTimeout, StaleTimeout: maxRoundTime, MaxAge: maxResultAge,
		Start: start, Run: round,
	})
	switch status {
	case background.Current:
	case background.Pending:
		return []engine.Warning{warning.ChecksPending.With("the first readiness checks are still running", "")}
	case background.Stale:
		return append(slices.Clone(result), warning.ChecksStale.With(
			fmt.Sprintf("the readiness checks take more than %v", engine.ScaleTimeout(ctx, maxRoundTime)),
			"check whether the database or its disks hang"))
	}
	return slices.Clone(result)
}
