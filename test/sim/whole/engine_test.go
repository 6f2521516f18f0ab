package whole

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// How long operations of the database take.
const (
	promoteTime  = 20 * time.Millisecond
	settingTime  = 5 * time.Millisecond
	followLimit  = time.Second
	pollInterval = time.Millisecond
)

// memoryEngine is the engine.Engine of a database in memory.
type memoryEngine struct{ d *database }

var (
	_ engine.Engine     = memoryEngine{}
	_ engine.Replicator = memoryEngine{}
)

func (e memoryEngine) Kind() string              { return "memory" }
func (e memoryEngine) Address() string           { return e.d.address }
func (e memoryEngine) Exits() <-chan engine.Exit { return e.d.exits }
func (e memoryEngine) Close() error              { return nil }

func (e memoryEngine) Observe(ctx context.Context) (engine.State, error) {
	e.d.w.mu.Lock()
	if !e.d.hung {
		defer e.d.w.mu.Unlock()
		return e.d.currentState(), nil
	}
	e.d.w.mu.Unlock()
	<-ctx.Done()
	return engine.State{}, ctx.Err()
}

// runAfter waits for a responsive process and for the delay, and then acts. A canceled operation has no effect.
func (e memoryEngine) runAfter(ctx context.Context, took time.Duration, act func() error) error {
	for {
		select {
		case <-time.After(took):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		done, err := e.attempt(ctx, act)
		if done {
			return err
		}
		took = 10 * time.Millisecond
	}
}

func (e memoryEngine) attempt(ctx context.Context, act func() error) (done bool, err error) {
	e.d.w.mu.Lock()
	defer e.d.w.mu.Unlock()
	if ctx.Err() != nil {
		return true, context.Cause(ctx)
	}
	if e.d.hung {
		return false, nil
	}
	return true, act()
}

func (e memoryEngine) Follow(ctx context.Context, peer engine.Peer, _ func(engine.Progress)) error {
	d := e.d
	err := e.runAfter(ctx, settingTime, func() error {
		if d.isOpen() {
			d.stopProcess("demoted")
		}
		d.start()
		if r := d.receiver; r == nil || r.upstream != peer.Address || r.async != peer.Async {
			d.startFollowing(peer.Address, peer.Async)
		}
		return nil
	})
	for began := time.Now(); err == nil; time.Sleep(pollInterval) {
		d.w.mu.Lock()
		r := d.receiver
		live, foreign := r != nil && r.live, r != nil && r.refused == "foreign"
		d.w.mu.Unlock()
		switch {
		case live:
			return nil
		case foreign:
			err = fmt.Errorf("follow %s: %w", peer.Address, engine.ErrForeign)
		case r == nil || ctx.Err() != nil:
			err = fmt.Errorf("follow %s: %w", peer.Address, engine.ErrFenced)
		case time.Since(began) > followLimit:
			err = errors.New("partner's database cannot be followed")
		}
	}
	return err
}

func (e memoryEngine) Promote(ctx context.Context, peer engine.Peer) error {
	return e.runAfter(ctx, promoteTime, func() error {
		if !e.d.data {
			return engine.ErrNoData
		}
		e.d.becomePrimary(peer.Host)
		return nil
	})
}

func (e memoryEngine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	return e.runAfter(ctx, settingTime, func() error {
		if !e.d.isOpen() {
			return errors.New("not a primary")
		}
		e.d.held, e.d.peer = true, peer.Host
		return nil
	})
}

func (e memoryEngine) ReleaseCommits(ctx context.Context) error {
	return e.runAfter(ctx, settingTime, func() error {
		if !e.d.isOpen() {
			return errors.New("not a primary")
		}
		e.d.held = false
		e.d.ackCommits()
		return nil
	})
}

// HandOver rejects new commits, waits until the mirror has caught up, and stops the process.
func (e memoryEngine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	d := e.d
	err := e.runAfter(ctx, settingTime, func() error {
		d.draining, d.peer = true, peer.Host
		return nil
	})
	for ; err == nil; time.Sleep(pollInterval) {
		d.w.mu.Lock()
		final := len(d.log)
		switch {
		case !d.isOpen():
			err = engine.ErrFenced
		case ctx.Err() != nil:
			d.draining = false
			err = context.Cause(ctx)
		case !d.hung && d.mirrorHas() == final:
			d.stopProcess("handed over")
			d.w.mu.Unlock()
			position := engine.Position{Timeline: d.timeline(), Offset: uint64(final)}
			return engine.Handover{Final: position, MirrorHasEverything: true}, nil
		}
		d.w.mu.Unlock()
	}
	return engine.Handover{}, err
}

func (e memoryEngine) Stop(context.Context) error {
	e.d.w.mu.Lock()
	defer e.d.w.mu.Unlock()
	e.d.stopProcess("stopped")
	return nil
}

// Fence kills the process immediately, even if it hangs.
func (e memoryEngine) Fence(context.Context) error {
	e.d.w.mu.Lock()
	defer e.d.w.mu.Unlock()
	e.d.stopProcess("fenced")
	return nil
}

func (e memoryEngine) LetGo(context.Context) error { return nil }

// SetTopology has nothing to do, because every copy keeps its whole log.
func (e memoryEngine) SetTopology(engine.Topology) {}
