//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// hostCheck returns what an operator should fix, or an error if that is unknown.
type hostCheck func(ctx context.Context, r *run, ask asker) ([]engine.Warning, error)

// knownTraps holds the last successful result of each check in one run of the server. Only the goroutine that collects
// warnings uses it.
type knownTraps struct {
	run       string
	bySubject map[string][]engine.Warning
	// slotIdle is since when each slot of somebody else's has been seen unused on a mirror.
	slotIdle map[string]time.Time
	unlogged map[string]unloggedScan // by database
}

// checkedSource keeps a failed check from looking like a clean one: its earlier warnings stay, and the failure is
// added.
func (e *Engine) checkedSource(subject string, check hostCheck) warningSource {
	return func(ctx context.Context, r *run, ask asker) []engine.Warning {
		last := &e.traps
		if last.run != r.ID {
			*last = knownTraps{run: r.ID, bySubject: map[string][]engine.Warning{}}
		}
		found, err := check(ctx, r, ask)
		switch {
		case err == nil:
			last.bySubject[subject] = found
			return found
		case errors.Is(err, errNotReady), errors.Is(err, errRefused), r.Asked.Load():
			return last.bySubject[subject] // Observe reports these, once for all checks.
		}
		return append(slices.Clone(last.bySubject[subject]), engine.Warning{
			Code: codeCheckFailed, Severity: engine.SeverityWarning,
			Text:   fmt.Sprintf("could not check %s: %s", subject, engine.OneLine(err.Error())),
			Remedy: "see the server log; the check is repeated",
		})
	}
}

const codeCheckFailed = "check_failed"

// requiredForReadiness makes the pair not ready while a source's check fails, for sources whose findings would too.
func requiredForReadiness(source warningSource) warningSource {
	return func(ctx context.Context, r *run, ask asker) []engine.Warning {
		all := slices.Clone(source(ctx, r, ask))
		for i := range all {
			all[i].NotReady = all[i].NotReady || all[i].Code == codeCheckFailed
		}
		return all
	}
}

// maxWarningsOfKind is how many objects of one kind get a warning of their own.
const maxWarningsOfKind = 5

// limitWarnings replaces the end of a long list of one kind with a count, followed by rest.
func limitWarnings(all []engine.Warning, rest string) []engine.Warning {
	if len(all) <= maxWarningsOfKind {
		return all
	}
	next := all[maxWarningsOfKind]
	return append(all[:maxWarningsOfKind], engine.Warning{
		Code: next.Code, Severity: next.Severity, Text: fmt.Sprintf("%d more %s", len(all)-maxWarningsOfKind, rest),
	})
}

// hostName returns the agent's name for this host, or "" while it is unknown.
func (e *Engine) hostName() string {
	e.compared.mu.Lock()
	defer e.compared.mu.Unlock()
	return e.compared.partner.Self
}
