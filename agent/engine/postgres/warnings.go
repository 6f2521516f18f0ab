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
	return []warningSource{
		e.diskWarnings,
		e.environmentWarnings,
		e.checkedSource("who else has the mirror's name", e.strangerWarnings),
		e.checkedSource("whether replay is paused", e.pauseWarnings),
		e.checkedSource("the number of connections", crowdWarnings),
		e.checkedSource("the configuration", e.configurationWarnings),
		e.checkedSource("the replication password", e.readPasswordVerifier),
		requiredForReadiness(e.checkedSource("whether commits wait for the mirror", e.durabilityWarnings)),
		e.checkedSource("unlogged tables", e.unloggedWarnings),
		e.checkedSource("the mirror's slot", e.slotWarnings),
		e.checkedSource("other replication slots", e.foreignSlotWarnings),
		e.checkedSource("saved data directories", e.discardedWarning),
		e.checkedSource("the adopted server's settings", e.adoptionWarnings),
		e.checkedSource("logical slots", e.logicalWarning),
		e.checkedSource("how the hosts differ", e.differenceWarnings),
		e.checkedSource("WAL archiving", e.archiveWarning),
		e.refreshTaken,
	}
}

// kept are the warnings of the last round of questions.
type kept struct {
	mu      sync.Mutex
	run     string
	list    []engine.Warning
	asked   time.Time
	began   time.Time // of the round that is under way
	running bool
	done    bool // a round has finished in this run
	expired bool // the next round is due at once
}

// expire makes the next round due, also if one is under way that has already asked.
func (k *kept) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired = true
}

// promoted drops at once what the mirror had found about its partner's settings, and makes the next round due.
func (k *kept) promoted() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired = true
	k.list = slices.DeleteFunc(k.list, func(w engine.Warning) bool { return endsWithRestart(w.Code) })
}

// warnings returns the warnings of run r. It never waits: it returns what
// the last round of questions found, and begins another one in the background when that is old.
func (e *Engine) warnings(ctx context.Context, r *run) []engine.Warning {
	k := &e.warned
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.run != r.ID {
		k.run, k.list, k.asked, k.done = r.ID, nil, time.Time{}, false
	}
	due := k.expired || since(k.asked) >= warningsEvery
	if !k.running && due && e.background(func() { e.askWarnings(ctx, r) }) {
		k.running, k.expired, k.began = true, false, now()
	}
	if k.running && since(k.began) > warningsPatience+time.Second { // Only a hanging disk outlasts the round's deadline.
		return append(slices.Clone(k.list), engine.Warning{
			Code: codeCheckFailed, Severity: engine.SeverityWarning, NotReady: true,
			Text:   fmt.Sprintf("the checks for warnings have not finished for more than %v", warningsPatience),
			Remedy: "check whether the database or its disks hang",
		})
	}
	if !k.done { // A critical warning may be about to appear.
		return []engine.Warning{{
			Code: "checks_pending", Severity: engine.SeverityNotice, NotReady: true, BlocksSwitchover: true,
			Text: "the first checks for warnings are still running",
		}}
	}
	return slices.Clone(k.list)
}

// askWarnings asks every source. It runs on a goroutine of its own, and outlives the look that began it.
func (e *Engine) askWarnings(ctx context.Context, r *run) {
	ctx, cancel := e.whileRuns(ctx, r, warningsPatience)
	defer cancel()
	ask := e.noticing.asker(r)
	var all []engine.Warning
	for _, source := range e.warningSources() {
		all = append(all, source(ctx, r, ask)...)
	}
	k := &e.warned
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running = false
	if k.run == r.ID {
		k.list, k.asked, k.done = all, now(), true
	}
}
