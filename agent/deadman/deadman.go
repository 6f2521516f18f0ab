// Package deadman ends the service of a dead agent's databases when the right that it has left behind runs out, as the
// dead man's switch of an engine driver stops the train: once, when a supervisor has seen the agent's end ([AtEnd]), or
// as a second process that watches the agent all the time ([Guard]).
//
// It decides nothing. It goes by the mark, which says until when the record allowed service. A later mark proves that
// an agent's loop turns: who writes it is watched in his turn.
package deadman

import (
	"context"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/clock"
)

// Options are what a test replaces. The zero value is production.
type Options struct {
	Clock   func() hold.Instant
	Engines map[string]engine.Engine // by instance name, instead of those the configuration names
	Logger  *slog.Logger
}

// host is where the databases of one configuration are.
type host struct {
	Options
	config config.Config
	memory state.Memory
}

func newHost(c config.Config, o Options) host {
	if o.Clock == nil {
		o.Clock = clock.Boot[hold.Instant]
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return host{Options: o, config: c, memory: state.In(c.StateDir, c.RunDir)}
}

const (
	// patience is how long a file that cannot be read may become readable again.
	patience = 3 * time.Second
	// again is the pause after a fence that failed.
	again = 200 * time.Millisecond
)

// watch is over one instance.
type watch struct {
	host     host
	instance config.Instance
	engine   engine.Engine // nil: not made yet
	clock    func() hold.Instant
	log      *slog.Logger
	began    hold.Instant
	probe    time.Duration // bounds a look at the database
	alive    func() bool   // whether an agent runs
	first    hold.Mark     // what the dead agent has left
	looked   bool
}

func (h host) watch(i config.Instance, probe time.Duration, alive func() bool) *watch {
	return &watch{
		host: h, instance: i, engine: h.Engines[i.Name], clock: h.Clock, log: h.Logger.With("instance", i.Name),
		began: h.Clock(), probe: probe, alive: alive,
	}
}

// due says when the instance's service must end. A sole right has no end, what has no epoch or another primary needs
// none, and what an agent has renewed is that agent's.
func (w *watch) due() (at hold.Instant, owed bool) {
	file, known, err := w.host.memory.Epoch(w.instance.Name).Load()
	if err != nil {
		// Nothing says that this host may serve, and no agent starts with this file; but its disk may come back.
		return w.began.Add(patience), true
	}
	if !known || file.Epoch == 0 || file.Primary != w.host.config.Host {
		return 0, false
	}
	m := w.host.memory.Mark(w.instance.Name).Load()
	if !w.looked {
		w.looked, w.first = true, m
	}
	switch {
	case m.Epoch != file.Epoch:
		// There is none: an agent that has no right takes it away, and one whose directory is full cannot write it. While
		// one runs, it is waited for what becomes of it.
		if w.alive() {
			return w.clock().Add(file.Longest), true
		}
		return w.began.Add(file.Longest), true
	case m.Endless:
		return 0, false
	case m.Until > w.first.Until && w.alive():
		return 0, false
	}
	return m.Until, true
}

// end fences the database, unless it lets no client write anyway. An agent that runs does not keep it from that: the
// mark says that there is no right, and an agent that has one writes a later mark before it uses it.
func (w *watch) end(ctx context.Context) error {
	if w.engine == nil {
		var err error
		if w.engine, err = w.host.config.Open(w.instance, w.host.Logger); err != nil {
			return err
		}
	}
	looking, cancel := context.WithTimeout(ctx, w.probe)
	st, err := w.engine.Observe(looking)
	cancel()
	if err == nil && (!st.Running || st.Role == engine.RoleMirror) {
		return nil
	}
	if err := w.engine.Fence(ctx); err != nil {
		return err
	}
	w.log.WarnContext(ctx, "the right that a dead agent has left behind has run out: service ended")
	return nil
}

// close lets go of the database and leaves it as it is.
func (w *watch) close() {
	if w.engine != nil {
		_ = w.engine.Close() // there is nobody to tell
	}
}
