//go:build linux

package postgres

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

const (
	// warningsEvery is how old the warnings shown may be. What they tell of grows over minutes.
	warningsEvery = 5 * time.Second
	// warningsPatience bounds one round of questions. A server that does not answer is health's concern.
	warningsPatience = 10 * time.Second
)

// asker runs one statement at the server that is looked at.
type asker func(ctx context.Context, sql string, args ...string) ([]values, error)

// warningSource returns what an operator should fix although the instance works. It may be slow.
type warningSource func(ctx context.Context, r *run, ask asker) []engine.Warning

// warningSources are asked one after the other.
func (e *Engine) warningSources() []warningSource {
	return append([]warningSource{
		e.diskWarnings,
		e.environmentWarnings,
		e.checkedSource("who else has the mirror's name", e.strangerWarnings),
		e.checkedSource("whether replay is paused", e.pauseWarnings),
		e.checkedSource("the number of connections", crowdWarnings),
		e.checkedSource("the configuration", e.configurationWarnings),
	}, e.hostWarningSources()...)
}

// kept are the warnings of the last round of questions.
type kept struct {
	mu      sync.Mutex
	run     string
	list    []engine.Warning
	asked   time.Time
	began   time.Time // of the round that is under way
	running bool
	expired bool // the next round is due at once
}

// expire makes the next round due, also if one is under way that has already asked.
func (k *kept) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired = true
}

// warnings is what an operator should mend about run r. It never waits: it returns
// what the last round of questions found, and begins another one in the background when that is old.
func (e *Engine) warnings(ctx context.Context, r *run) []engine.Warning {
	k := &e.warned
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.run != r.ID {
		k.run, k.list, k.asked = r.ID, nil, time.Time{}
	}
	due := k.expired || since(k.asked) >= warningsEvery
	if !k.running && due && e.background(func() { e.askWarnings(ctx, r) }) {
		k.running, k.expired, k.began = true, false, now()
	}
	if k.running && since(k.began) > warningsPatience+time.Second { // Only a hanging disk outlasts the round's deadline.
		return append(slices.Clone(k.list), engine.Warning{
			Code: "check_failed", Severity: engine.SeverityWarning, NotReady: true,
			Text:   fmt.Sprintf("the checks for warnings have not finished for more than %v", warningsPatience),
			Remedy: "check whether the database or its disks hang",
		})
	}
	return slices.Clone(k.list)
}

// askWarnings asks every source. It runs on a goroutine of its own, and outlives the look that began it.
func (e *Engine) askWarnings(ctx context.Context, r *run) {
	ctx, cancel := e.whileRuns(ctx, r, warningsPatience)
	defer cancel()
	ask := func(ctx context.Context, sql string, args ...string) ([]values, error) {
		return e.noticing.query(ctx, r, sql, args...)
	}
	var all []engine.Warning
	for _, source := range e.warningSources() {
		all = append(all, source(ctx, r, ask)...)
	}
	k := &e.warned
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running, k.asked = false, now()
	if k.run == r.ID {
		k.list = all
	}
}
