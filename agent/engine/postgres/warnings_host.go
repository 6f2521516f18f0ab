//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// hostCheck returns what an operator should fix, or an error if that is unknown.
type hostCheck func(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error)

// checkCache holds the last successful result of each check in one run of the server. Only the goroutine that collects
// warnings uses it.
type checkCache struct {
	run       string
	bySubject map[string][]engine.Warning
	// slotIdle holds when each foreign slot on a mirror was first seen unused.
	slotIdle map[string]time.Time
	unlogged map[string]unloggedScan // by database
}

// checkedSource keeps a failed check from looking like a clean one: its earlier warnings stay, and the failure is
// added.
func (e *Engine) checkedSource(subject string, check hostCheck) warningSource {
	return func(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning {
		last := &e.checkCache
		if last.run != r.ID {
			*last = checkCache{run: r.ID, bySubject: map[string][]engine.Warning{}}
		}
		found, err := check(ctx, r, ask)
		switch {
		case err == nil:
			last.bySubject[subject] = found
			return found
		case errors.Is(err, sqlconn.ErrNotReady), errors.Is(err, sqlconn.ErrRefused), r.Asked.Load():
			return last.bySubject[subject] // Observe reports these, once for all checks.
		}
		return append(slices.Clone(last.bySubject[subject]), warning.CheckFailed.With(
			fmt.Sprintf("could not check %s: %s", subject, engine.OneLine(err.Error())),
			"see the server log; the check is repeated"))
	}
}

// requiredForReadiness makes the pair not ready while a source's check fails, for sources whose findings would too.
func requiredForReadiness(source warningSource) warningSource {
	return func(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning {
		all := slices.Clone(source(ctx, r, ask))
		for i := range all {
			if all[i].Code == warning.CheckFailed.Code {
				all[i] = warning.CheckFailed.If(true).Fill(all[i])
			}
		}
		return all
	}
}
