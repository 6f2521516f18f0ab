package rescue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

const (
	// pollInterval is the time between two polls.
	pollInterval = time.Second
	// pollTimeout bounds one poll.
	pollTimeout = 3 * time.Second
	// dialInterval and dialTimeout apply to the checks of the witnesses' ports.
	dialInterval = 2 * time.Second
	dialTimeout  = 2 * time.Second
	// stepTimeout bounds a statement, for which SQL Server contacts all three instances.
	stepTimeout = 30 * time.Second
	// settleTimeout is how long a witness that was set may take to be connected.
	settleTimeout = 15 * time.Second
	// settleInterval is the poll interval during that wait.
	settleInterval = 100 * time.Millisecond
)

// Care replaces failed witnesses until ctx is done.
func (e *Engine) Care(ctx context.Context, report func(engine.Action)) {
	var dials sync.WaitGroup
	defer dials.Wait()
	dials.Go(func() { e.dialAll(ctx) })
	for {
		acted := e.careOnce(ctx, report)
		if acted && ctx.Err() == nil {
			continue // The next step may already be due, such as setting a spare after removing the failed witness.
		}
		if clock.Sleep(ctx, pollInterval) != nil {
			return
		}
	}
}

// careOnce polls once and runs the due steps. It returns true if there were steps and all succeeded.
func (e *Engine) careOnce(ctx context.Context, report func(engine.Action)) bool {
	unit, err := e.poll(ctx)
	if err != nil {
		return false // Observe reports the error.
	}
	steps, saveErr := e.planSteps(unit, report)
	if saveErr != nil {
		report(engine.Action{
			What: "save the state file", Detail: "no witness is changed until it can be saved", Err: saveErr,
		})
		return false
	}
	for _, one := range steps {
		if ctx.Err() != nil || !e.runStep(ctx, one, report) {
			return false
		}
	}
	return len(steps) > 0
}

func (e *Engine) poll(ctx context.Context) ([]sqlserver.MirroringRow, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	rows, err := e.client.Mirroring(ctx)
	return e.cfg.Unit(rows), err
}

// planSteps records a poll, reports external changes, and returns the due steps.
func (e *Engine) planSteps(unit []sqlserver.MirroringRow, report func(engine.Action)) ([]step, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	at := clock.Now()
	for _, n := range e.tracker.recordPoll(unit, at) {
		report(engine.Action{What: "see " + n.database, Detail: n.text})
	}
	steps, wait := decide(unit, e.tracker, at)
	if wait != "" && wait != e.wait {
		report(engine.Action{What: "wait", Detail: wait})
	}
	e.wait = wait
	return steps, e.saveLocked()
}

// runStep sends one statement, verifies its effect, and reports the result.
func (e *Engine) runStep(ctx context.Context, one step, report func(engine.Action)) bool {
	begun := clock.Now()
	err := e.saveIntent(one)
	if err == nil {
		err = e.executeStep(ctx, one)
	}
	if errors.Is(ctx.Err(), context.Canceled) && err != nil {
		return false // The agent is stopping. The next agent finds the saved intent.
	}
	e.mu.Lock()
	e.tracker.recordResult(one, err, clock.Now())
	saveErr := e.saveLocked()
	e.mu.Unlock()
	act := engine.Action{What: one.statement().Text(), Detail: one.why, Err: err, Took: clock.Since(begun)}
	if err == nil {
		act.Detail += "; read back: " + readBack(one)
	}
	report(act)
	if saveErr != nil {
		e.log.WarnContext(ctx, "cannot save the rescue state", "error", saveErr)
	}
	return err == nil
}

func readBack(one step) string {
	if one.want == "" {
		return "no witness"
	}
	return one.want + " connected"
}

// saveIntent saves the step before it is sent, so that a restarted agent does not mistake it for a manual change.
func (e *Engine) saveIntent(one step) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.tracker.sessions[one.guid]
	if s == nil {
		return fmt.Errorf("%s: the session is gone", one.database)
	}
	s.Intent = &one.want
	return e.saveLocked()
}

// errNotDone means that SQL Server accepted a statement that then had no effect.
var errNotDone = errors.New("was accepted but had no effect")

// executeStep sends a statement and waits for its effect, because SQL Server may accept it and fail later.
func (e *Engine) executeStep(ctx context.Context, one step) error {
	sending, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := e.client.Exec(sending, one.statement()); err != nil && sqlserver.ClassOf(err) != sqlserver.ClassDone {
		return err
	}
	settling, cancel := context.WithTimeout(ctx, e.settle)
	defer cancel()
	last := "nothing could be read"
	for {
		if rows, err := e.client.Mirroring(settling); err == nil {
			settled := false
			if last, settled = stepOutcome(rows, one); settled {
				return nil
			}
		}
		if clock.Sleep(settling, settleInterval) != nil {
			return fmt.Errorf("%s %w within %v: %s", one.statement().Text(), errNotDone, e.settle, last)
		}
	}
}

// stepOutcome describes the session's witness and reports whether the step has taken effect.
func stepOutcome(rows []sqlserver.MirroringRow, one step) (string, bool) {
	for _, r := range rows {
		switch {
		case r.GUID != one.guid:
			continue
		case r.Witness == "":
			return "it has no witness", one.want == ""
		case !sqlserver.SamePartnerAddress(r.Witness, one.want):
			return "its witness is " + r.Witness, false
		default:
			return "its witness " + r.Witness + " is " + r.WitnessState, r.WitnessState == sqlserver.WitnessConnected
		}
	}
	return "the session is gone", false
}

// dialAll checks the witnesses' ports until ctx is done.
func (e *Engine) dialAll(ctx context.Context) {
	for {
		e.mu.Lock()
		addresses := e.tracker.witnessAddresses()
		e.mu.Unlock()
		var all sync.WaitGroup
		for _, address := range addresses {
			all.Go(func() {
				ok := isReachable(ctx, address)
				e.mu.Lock()
				defer e.mu.Unlock()
				e.tracker.recordDial(address, ok, clock.Now())
			})
		}
		all.Wait()
		if clock.Sleep(ctx, dialInterval) != nil {
			return
		}
	}
}

// isReachable reports whether an endpoint accepts connections.
func isReachable(ctx context.Context, endpoint string) bool {
	address, err := sqlserver.DialAddress(endpoint)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := socket.Dial(ctx, "tcp", address)
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

// saved is the state file.
type saved struct {
	Sessions map[string]*Session `json:"sessions"` // by mirroring_guid
}

// saveLocked writes the state file if the state has changed.
func (e *Engine) saveLocked() error {
	raw, err := json.Marshal(saved{e.tracker.sessions})
	if err != nil {
		return fmt.Errorf("save the rescue state: %w", err)
	}
	if string(raw) == e.saved {
		return nil
	}
	if err := sqlserver.SaveState(e.cfg.StateFile, saved{e.tracker.sessions}); err != nil {
		return err
	}
	e.saved = string(raw)
	return nil
}

func (e *Engine) loadState() error {
	var s saved
	found, err := sqlserver.LoadState(e.cfg.StateFile, &s)
	if err != nil || !found {
		return err
	}
	for guid, session := range s.Sessions {
		if session != nil {
			e.tracker.sessions[guid] = session
		}
	}
	return nil
}
