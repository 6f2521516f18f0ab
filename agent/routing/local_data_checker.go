package routing

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// This file looks for the data that a planned stop of a primary would discard: periodically, so that the
// witness can refuse a request, and once more when an operation is about to stop the database. It decides nothing.
//
// Clients keep writing, so rows that arrive between the last look and the stop are not found.

const (
	// lookInterval is the least time between periodic looks. After a slow one, the pause is restFactor times its length.
	lookInterval = 5 * time.Second
	restFactor   = 20
	// lookTimeout is below the default release timeout, so that a failed switchover names its cause.
	lookTimeout = 20 * time.Second
	// maxResultAge is how long a passed check stays valid during a handover, if the server has no unlogged relations.
	maxResultAge = time.Second
)

// localDataOptions are what a Checker depends on.
type localDataOptions struct {
	Engine engine.Engine
	Clock  func() lease.Instant
	Log    *slog.Logger
	// Post sends an event to the loop.
	Post func(lease.Event)
	// OnChange is called from the background when there is something new to report.
	OnChange func()
}

// localDataChecker looks at one database. It is safe for concurrent use.
type localDataChecker struct {
	o      localDataOptions
	lister engine.LocalDataLister // nil if the engine has no local data
	tasks  background.Tasks
	job    background.Job

	mu      sync.Mutex
	subject subject
	looking bool
	result  protocol.LocalData
	ended   lease.Instant // when the last look ended
	due     lease.Instant // of the next periodic look
}

// subject is what a result is valid for.
type subject struct {
	lease.LocalDataOrder
	epoch protocol.Epoch
}

// newLocalDataChecker returns a checker that does nothing before Update.
func newLocalDataChecker(o localDataOptions) *localDataChecker {
	lister, _ := o.Engine.(engine.LocalDataLister)
	return &localDataChecker{o: o, lister: lister}
}

// Close ends the running look.
func (c *localDataChecker) Close() {
	c.tasks.Close()
	c.tasks.Wait(c.o.Log)
}

// Update must follow every event. It starts a look if one is due, and does not wait for it.
func (c *localDataChecker) Update(ctx context.Context, s *lease.State, now lease.Instant) {
	if c.lister == nil {
		return
	}
	order, applies := s.LocalDataOrder()
	c.follow(ctx, subject{order, s.File.Epoch}, applies, s.File.Peer.ServiceAddress, now)
}

// follow never repeats a check: if a second look could pass, the primary might stop while the witness ends the
// operation.
func (c *localDataChecker) follow(ctx context.Context, of subject, applies bool, mirror string, now lease.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if of.Check != "" && of.Check == c.subject.Check {
		of = c.subject
	}
	if of != c.subject {
		c.job.Cancel()
		c.subject = of
		c.looking = false
		c.result = protocol.LocalData{}
		c.due = now
	}
	if !applies || c.looking || c.result.Check != "" || now < c.due {
		return
	}
	c.looking = true
	c.job.Start(ctx, c.tasks.Until(nil), func(ctx context.Context) { c.look(ctx, of, mirror) })
}

// Confirm is called after each part of a handover that can take long. If a switchover's check may be outdated, it
// repeats the check, and fails unless that passes again.
func (c *localDataChecker) Confirm(ctx context.Context, peer engine.Peer) error {
	if !peer.Switchover {
		return nil
	}
	c.mu.Lock()
	of := c.subject
	isValid := !c.result.HasUnlogged && c.o.Clock().Sub(c.ended) < maxResultAge
	c.mu.Unlock()
	if of.Check == "" || isValid || c.look(ctx, of, peer.Address) {
		return nil
	}
	return errors.New("the switchover was aborted, because it might discard unlogged rows or logical slots")
}

// look publishes its result, unless it was canceled or its subject has changed.
func (c *localDataChecker) look(ctx context.Context, of subject, mirror string) (passed bool) {
	isDisposable := func(table string) bool { return protocol.MatchTableList(of.DisposableTables, table) }
	q := engine.LocalDataQuery{IsDisposable: isDisposable, KeepsSlots: of.KeepsSlots}
	if of.Check != "" { // At other times the mirror compares the slots, and warns.
		q.Mirror = mirror
	}
	limited, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	began := c.o.Clock()
	found, err := c.lister.ListLocalData(limited, q)
	result := protocol.LocalData{
		Tables: found.Tables, Slots: found.Slots, Incomplete: found.Incomplete, HasUnlogged: found.HasUnlogged,
		DisposableTables: of.DisposableTables, Check: of.Check,
	}
	if err != nil {
		result.Err = engine.OneLine(err.Error())
	}
	passed = err == nil && found.IsEmpty()

	c.mu.Lock()
	if ctx.Err() != nil || of != c.subject {
		c.mu.Unlock()
		return passed
	}
	changed := !reflect.DeepEqual(result, c.result)
	c.result, c.looking, c.ended = result, false, c.o.Clock()
	c.due = c.ended.Add(max(lookInterval, restFactor*c.ended.Sub(began)))
	c.mu.Unlock()

	if of.Check != "" {
		c.o.Post(lease.LocalDataChecked{Check: of.Check, Passed: passed})
	}
	if changed {
		c.o.OnChange()
	}
	return passed
}

// Result returns the latest result for a report, or nil if the engine has no local data.
func (c *localDataChecker) Result() *protocol.LocalData {
	if c.lister == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return new(c.result)
}
