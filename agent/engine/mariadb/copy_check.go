//go:build linux

package mariadb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/catalog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Whenever a standby starts to replicate, it is checked: it must accept a new session, its tables must open, and its
// catalog must equal the primary's. Meta.Unchecked records the need, and keeps the pair from being ready.
//
// The check runs in the background and holds nothing that a promotion needs. It only reports: a failure makes the
// standby count as not replicating, so that the agent calls Follow, which takes it to the ladder (repair.go).

const (
	// checkRoundInterval is the least time between two rounds; see [catalog.Comparison].
	checkRoundInterval = time.Second
	// oldPartnerInterval is the time between two requests to an agent that cannot answer them yet.
	oldPartnerInterval = 10 * time.Second
	// catchUpPollInterval is the time between two polls of a standby that has more to apply.
	catchUpPollInterval = 50 * time.Millisecond
)

// copyCheck is the check of the server's current run.
type copyCheck struct {
	job background.Job

	watchRounds background.Poller[[]engine.Warning]
	watch       definitionWatch

	mu      sync.Mutex
	subject checkSubject // of the running job; zero if there is none
	status  checkStatus
	keys    keyFinding
}

// keyFinding is all that the ladder needs of a check. The first round provides it, and waits for no replication.
type keyFinding struct {
	isKnown bool
	mayLack bool // an encrypted table could not be read
}

// checkSubject is what a result holds for.
type checkSubject struct {
	run       *process.Run
	primary   string
	mayDiffer bool
}

// checkStatus describes an unfinished check. The zero value is one that is under way.
type checkStatus struct {
	failure  *copyFault
	delay    error // why the last round has no result
	deferred bool  // the tables open, and the primary's agent is too old for the rest
}

var _ engine.CatalogReader = (*Engine)(nil)

// ReadCatalog implements [engine.CatalogReader].
func (e *Engine) ReadCatalog(ctx context.Context, request []byte) ([]byte, error) {
	var wanted catalog.Request
	if err := json.Unmarshal(request, &wanted); err != nil {
		return nil, fmt.Errorf("decode the request for the catalog: %w", err)
	}
	if e.inst.ReadMeta().Role != instance.WasPrimary {
		return nil, errors.New("its database is not the primary")
	}
	page, err := e.readOwnCatalog(ctx, wanted)
	if err != nil {
		return nil, err
	}
	return json.Marshal(page)
}

func (e *Engine) readOwnCatalog(ctx context.Context, wanted catalog.Request) (page catalog.Page, err error) {
	err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		s.SetQuiet()
		page, err = catalog.Read(ctx, s, e.cfg.DataDir, wanted)
		return err
	})
	return page, err
}

func (e *Engine) readPrimaryCatalog(ctx context.Context, wanted catalog.Request) (page catalog.Page, err error) {
	read := e.currentPeer().ReadCatalog
	if read == nil {
		return page, errors.ErrUnsupported
	}
	text, _ := json.Marshal(wanted) // Strings can always be encoded.
	if text, err = read(ctx, text); err == nil {
		err = json.Unmarshal(text, &page)
	}
	return page, err
}

// startCheck starts the check if it is needed and not running, and returns its status.
func (e *Engine) startCheck(ctx context.Context, r *process.Run) (status checkStatus, needed bool) {
	c := &e.copyCheck
	peer := e.currentPeer()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !e.inst.ReadMeta().Unchecked {
		return checkStatus{}, false
	}
	subject := checkSubject{run: r, primary: peer.Host, mayDiffer: e.mayDiffer()}
	if subject != c.subject && peer.Host != "" && !e.promoting.Load() {
		c.resetLocked(subject)
		c.job.Start(ctx, e.tasks.Until(r.Gone), func(ctx context.Context) { e.runCheck(ctx, subject) })
	}
	return c.status, true
}

// readCheckFailure returns the fault that the check of the running server has found, if any. It does not wait.
func (f *rejoin) readCheckFailure(ctx context.Context) error {
	if status, _ := f.startCheck(ctx, f.lastRun()); status.failure != nil {
		return status.failure
	}
	return nil
}

// mayDiffer is true for a delayed replica, and with replication filters, which have a warning of their own.
func (e *Engine) mayDiffer() bool {
	was := e.inst.ReadMeta()
	return e.currentPeer().Delay > 0 || was.Filtered != "" || was.SourceFilter != ""
}

// cancel ends the check without waiting for it.
func (c *copyCheck) cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resetLocked(checkSubject{})
	c.job.Cancel()
}

func (c *copyCheck) resetLocked(subject checkSubject) {
	c.subject = subject
	c.status = checkStatus{}
	c.keys = keyFinding{}
}

// awaitKeys waits until a running check has read every table once, and reports whether an encrypted one was unreadable.
func (c *copyCheck) awaitKeys(ctx context.Context) (mayLack bool, err error) {
	for {
		c.mu.Lock()
		r := c.subject.run
		keys := c.keys
		c.mu.Unlock()
		if r == nil || !r.Alive() || keys.isKnown {
			return keys.mayLack, nil
		}
		if err := clock.Sleep(ctx, catchUpPollInterval); err != nil {
			return false, fmt.Errorf("wait for the check of this copy's tables: %w", err)
		}
	}
}

// update makes a change, unless the check of subject has been canceled.
func (c *copyCheck) update(subject checkSubject, change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.subject == subject {
		change()
	}
}

// runCheck runs rounds until the copy has passed. It goes on after a failure, because an operator may fix the copy.
func (e *Engine) runCheck(ctx context.Context, subject checkSubject) {
	c := &e.copyCheck
	comparison := catalog.Comparison{MayDiffer: subject.mayDiffer}
	var status checkStatus
	for localErrors := 0; ; {
		began := clock.Now()
		own, errOwn, errPrimary := e.runRound(ctx, &comparison, status.deferred)
		// Before the status, which may wait for the standby to catch up.
		c.update(subject, func() { c.keys = keyFinding{isKnown: true, mayLack: comparison.MayLackKey()} })
		pause := checkRoundInterval
		if status.failure != nil || status.delay != nil { // This may go on for days, so it gets 10% of the time.
			pause = max(pause, min(10*clock.Since(began), time.Minute))
		}
		localErrors++
		if !sqlconn.IsLasting(errOwn) || isDenied(errOwn) {
			localErrors = 0
		}
		unreadable := own.Unreadable()
		switch oldPartner := errors.Is(errPrimary, errors.ErrUnsupported); {
		case localErrors > 1:
			cause := fmt.Errorf("this copy's catalog cannot be read: %w", errOwn)
			status = checkStatus{failure: &copyFault{error: cause, inCatalog: true}}
		case errOwn != nil:
			status.delay = errOwn
		case oldPartner && len(unreadable) > 0: // They may be as unreadable on the primary.
			status.delay = errors.New(engine.JoinFew(unreadable))
			pause = max(pause, oldPartnerInterval)
		case oldPartner:
			status = checkStatus{deferred: true, delay: e.closeIncident(ctx)}
			pause = oldPartnerInterval
		case errPrimary != nil:
			status.delay = errPrimary
		case !comparison.IsEqual():
			status = checkStatus{failure: describeDifferences(comparison.Differences())}
		default:
			status = checkStatus{delay: e.recordChecked(ctx, subject, comparison.PassedOver)}
			if status.delay == nil {
				return
			}
		}
		c.update(subject, func() { c.status = status })
		if clock.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// runRound adds a round to the comparison, unless one of the hosts cannot be read. For a primary's agent that is too
// old it still reads the standby, unless that has passed before.
func (e *Engine) runRound(
	ctx context.Context, c *catalog.Comparison, ownPassed bool,
) (own catalog.Snapshot, errOwn, errPrimary error) {
	if c.IsEqual() {
		return own, nil, nil
	}
	names := c.Suspects()
	// The primary's rows matter only where the standby's cannot be read.
	primary, errPrimary := catalog.Source(e.readPrimaryCatalog).ReadAll(ctx, names, len(names) > 0)
	if errPrimary != nil && (ownPassed || !errors.Is(errPrimary, errors.ErrUnsupported)) {
		return own, nil, errPrimary
	}
	if c.NeedsPosition() {
		errOwn = e.awaitPosition(ctx, primary.Position)
	}
	if errOwn == nil {
		own, errOwn = catalog.Source(e.readOwnCatalog).ReadAll(ctx, names, true)
	}
	if errOwn == nil && errPrimary == nil {
		c.Add(own, primary)
	}
	return own, errOwn, errPrimary
}

// awaitPosition waits until the standby has applied a position. Follow deals with an applier that has stopped.
func (e *Engine) awaitPosition(ctx context.Context, wanted binlog.Position) error {
	return e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		s.SetQuiet()
		for {
			applied, err := s.AppliedPosition(ctx)
			if err != nil || applied.Covers(wanted) {
				return err
			}
			if err := clock.Sleep(ctx, catchUpPollInterval); err != nil {
				return err
			}
		}
	})
}

// describeDifferences returns nil if there are none.
func describeDifferences(texts []string) *copyFault {
	if len(texts) == 0 {
		return nil
	}
	return &copyFault{error: fmt.Errorf("on this host, %s", engine.JoinFew(texts)), needsClone: true, inCatalog: true}
}

// recordChecked ends a check that has passed.
func (e *Engine) recordChecked(ctx context.Context, subject checkSubject, passedOver []catalog.Name) error {
	if err := e.closeIncident(ctx); err != nil {
		return err
	}
	c := &e.copyCheck
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.subject != subject {
		return nil
	}
	if err := e.inst.UpdateMeta(func(n *instance.Meta) { n.Unchecked = false }); err != nil {
		return err
	}
	c.resetLocked(checkSubject{})
	e.log.InfoContext(ctx, "this copy has passed its check", slog.Any("locked_or_changing", passedOver))
	return nil
}

// closeIncident waits until the copy has caught up too. It then counts as proved, so another clone may replace it, and
// the directory that it has replaced may go.
func (e *Engine) closeIncident(ctx context.Context) error {
	for was := e.inst.ReadMeta(); was.Role != instance.WasMirror || was.Behind || was.Fresh; was = e.inst.ReadMeta() {
		if err := clock.Sleep(ctx, catchUpPollInterval); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	clones := datadir.Clones{Place: e.siblingDirs(), Primary: e.currentPeer().Host, Log: e.log}
	wasCloned := clones.IsInstalled()
	clones.Forget()
	if !wasCloned {
		return nil
	}
	if err := e.savedStore().Prune(); err != nil {
		e.log.WarnContext(ctx, "could not delete the saved directories", slog.Any("error", err))
	}
	e.notices.Expire()
	return nil
}

// observeCheck keeps the pair from being ready until the standby has passed its check.
func (e *Engine) observeCheck(ctx context.Context, r *process.Run, state *engine.State) {
	if state.Role == engine.RolePrimary || e.promoting.Load() || e.unpaired.Load() {
		e.copyCheck.cancel()
		return
	}
	if r == nil || state.Role != engine.RoleMirror || e.inst.ReadMeta().Role != instance.WasMirror {
		return
	}
	const pending = "this copy has not been compared with the primary yet"
	// A power loss can remove a database that the copy's position includes, and only the check finds that.
	mayLack := warning.DefinitionsUnchecked.With("this copy may lack a database or table of the primary", "")
	switch status, needed := e.startCheck(ctx, r); {
	case !needed && e.mayDiffer():
	case !needed:
		state.Warnings = append(state.Warnings, e.definitionWarnings(ctx, r)...)
	case status.failure != nil:
		state.Following = false
		warn(state, warning.CopyDamaged.With(engine.OneLine(status.failure.Error()),
			"wait for the agent to clone this copy, or to say why it does not"))
	case status.deferred:
		warn(state, warning.CopyUnchecked.With(pending+", because the primary's agent is too old",
			"upgrade the agent on "+e.currentPeer().Host))
	case status.delay != nil:
		warn(state, warning.CopyUnchecked.If(true).With(pending+": "+engine.OneLine(status.delay.Error()), ""))
		warn(state, mayLack)
	default:
		warn(state, warning.ChecksPending.With(pending, ""))
		warn(state, mayLack)
	}
}
