//go:build linux

package postgres

import (
	"context"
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

// sentence adapts a source that returns one sentence, or "".
func sentence(code string, severity engine.Severity, source func(context.Context, *run, asker) string) warningSource {
	return func(ctx context.Context, r *run, ask asker) []engine.Warning {
		if text := source(ctx, r, ask); text != "" {
			return []engine.Warning{{Code: code, Severity: severity, Text: text}}
		}
		return nil
	}
}

// warningSources are asked one after the other.
func (e *Engine) warningSources() []warningSource {
	return append([]warningSource{
		sentence("duplicate_receiver", engine.SeverityWarning, e.strangerWarning),
		sentence("read_only_default", engine.SeverityWarning, e.readOnlyWarning),
		sentence("replay_paused", engine.SeverityWarning, e.pauseWarning),
		sentence("disk_filling", engine.SeverityWarning, e.diskWarning),
		sentence("connections_exhausted", engine.SeverityWarning, e.crowdWarning),
	}, e.hostWarningSources()...)
}

// kept are the warnings of the last round of questions.
type kept struct {
	mu      sync.Mutex
	run     string
	list    []engine.Warning
	asked   time.Time
	running bool // a round is under way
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
	if !k.running && now().Sub(k.asked) >= warningsEvery && e.background(func() { e.askWarnings(ctx, r) }) {
		k.running = true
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
