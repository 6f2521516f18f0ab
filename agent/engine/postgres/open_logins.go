//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

var _ engine.OpenLoginLister = (*Engine)(nil)

// lastReloadSQL returns the time of the last reload, whether pg_hba.conf has an error that makes a reload fail, and
// whether it was edited since.
const lastReloadSQL = `select extract(epoch from pg_conf_load_time()),
	exists (select from pg_hba_file_rules where error is not null and type is null),
	(pg_stat_file(current_setting('hba_file'))).modification > pg_conf_load_time()`

// loadedRules remembers the rules that the server has loaded. A rule that is deleted from pg_hba.conf stays in force
// until a reload succeeds, but PostgreSQL no longer shows it.
type loadedRules struct {
	mu       sync.Mutex
	reloaded string // as lastReloadSQL returns it
	rules    checks.NetworkRules
	isKnown  bool
}

// update returns the rules that the file had at the last reload that succeeded. It fails if this process has never seen
// the file in a state that the server has loaded.
func (l *loadedRules) update(inFile checks.NetworkRules, lastReload sqlconn.Row) (checks.NetworkRules, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	reloaded := lastReload.Text(0)
	hasErrors := lastReload.Bool(1)
	isEdited := lastReload.Bool(2)
	wasReloaded := l.reloaded != "" && reloaded != l.reloaded
	isLoaded := wasReloaded || (l.reloaded == "" && !isEdited)
	l.reloaded = reloaded
	if isLoaded && !hasErrors {
		l.rules = inFile
		l.isKnown = true
	}
	if !l.isKnown {
		return l.rules, fmt.Errorf("%w: correct any error in pg_hba.conf, and reload", engine.ErrRulesNotLoaded)
	}
	return l.rules, nil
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
	inServer, errUnknown := e.loadedRules.update(inFile, rows[0])
	loaded, errLoaded := inServer.ListOpenLogins()
	pending, errPending := inFile.ListOpenLogins()
	return slices.Concat(pending, loaded), cmp.Or(errLoaded, errPending, errUnknown)
}
