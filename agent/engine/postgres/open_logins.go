//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
)

var _ engine.OpenLoginLister = (*Engine)(nil)

// lastReloadSQL returns the time of the last reload, and whether pg_hba.conf has an error that makes a reload fail.
const lastReloadSQL = `select extract(epoch from pg_conf_load_time()),
	exists (select from pg_hba_file_rules where error is not null and type is null)`

// loadedRules remembers the rules that the server has loaded. A rule that is deleted from pg_hba.conf stays in force
// until a reload succeeds, but PostgreSQL no longer shows it.
type loadedRules struct {
	mu       sync.Mutex
	reloaded string // as lastReloadSQL returns it
	rules    checks.NetworkRules
}

// update returns the rules that the file had at the last reload that succeeded.
func (l *loadedRules) update(inFile checks.NetworkRules, reloaded string, hasErrors bool) checks.NetworkRules {
	l.mu.Lock()
	defer l.mu.Unlock()
	isFirst := l.reloaded == ""
	if isFirst || (reloaded != l.reloaded && !hasErrors) {
		l.rules = inFile
	}
	l.reloaded = reloaded
	return l.rules
}

// ListOpenLogins implements [engine.OpenLoginLister]. It includes the rules that a reload would add.
func (e *Engine) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	r, err := e.currentRun()
	if err != nil || r == nil {
		return nil, errors.Join(err, errors.New("the server is not running"))
	}
	session := instance.NewSession(e.inst)
	session.Quiet = true
	defer session.Close(ctx)
	// This comes first, so that a reload between the queries is not paired with the rules from before it.
	rows, err := session.Query(ctx, r, lastReloadSQL)
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	inFile, err := checks.ReadNetworkRules(ctx, session.Bind(r))
	if err != nil {
		return nil, err
	}
	loaded, errLoaded := e.loadedRules.update(inFile, rows[0].Text(0), rows[0].Bool(1)).ListOpenLogins()
	pending, errPending := inFile.ListOpenLogins()
	return slices.Concat(pending, loaded), errors.Join(errLoaded, errPending)
}
