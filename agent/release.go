package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/hook"
)

// stage is how far a planned release has come for clients, while the database still serves.
type stage int32

const (
	// announced: the administrator's hooks are told. Clients come and go as ever.
	announced stage = iota
	// holding: PgBouncers are told to have their clients wait.
	holding
	// stopping: the sessions of clients end now. Load balancers hear of it no earlier either, since they cut sessions as
	// soon as they do, and what is prepared before may take minutes.
	stopping
)

// releasingPatience is how long a release waits for the hooks that are told before it.
const releasingPatience = 10 * time.Second

// leaves says whether a planned release has come to a stage. Any other operation than a hand-over ends service at once.
func (i *instance) leaves(st hold.Status, s stage) bool {
	return st.HandingOver && (st.Op != hold.OpHandOver || stage(i.stage.Load()) >= s)
}

// shown is what load balancers are told.
func (i *instance) shown(st hold.Status) hold.Status {
	st.HandingOver = i.leaves(st, stopping)
	return st
}

// reached notes a stage and has the loop tell everybody.
func (i *instance) reached(s stage) {
	i.stage.Store(int32(s))
	i.post(i.name, hold.Tick{})
}

// beforeRelease tells the hooks that the right will be given back. It is called by the loop; what it returns waits for
// them and is not.
func (a *Agent) beforeRelease(i *instance) func(ctx context.Context) {
	event := a.hookEvent(i, hook.Change{Name: hook.Releasing, Role: hook.RolePrimary, OldRole: hook.RolePrimary},
		"a planned change of the primary")
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, releasingPatience)
		defer cancel()
		a.hooks.Await(ctx, event)
	}
}

// handOver gives clients notice, and then the database to the partner. Hooks and checkpoints may take longer than the
// witness waits: if it has given the change up when the database is about to stop, the database serves on.
func (i *instance) handOver(op operation) (everything bool, err error) {
	if op.inPlace { // a paused PgBouncer would have no new primary to wait for
		h, err := i.engine.HandOver(op.ctx, op.peer)
		return h.MirrorHasEverything, err
	}
	i.stage.Store(int32(announced)) // one that was given up may have gone further
	i.post(i.name, hold.Prepares{ID: op.id})
	op.notice(op.ctx)
	stops := func() error {
		// op.ctx is what the loop ends; the engine's own may follow a moment later.
		if err := i.settle(op.ctx, i.name, hold.Prepares{ID: op.id, Over: true}); err != nil {
			return fmt.Errorf("the change was given up before the database stopped: %w", err)
		}
		i.reached(stopping)
		return nil
	}
	if e := i.config.Engine; e != config.EnginePostgres && e != config.EngineMariaDB { // It will not say when it stops.
		if err := stops(); err != nil {
			return false, err
		}
	}
	op.peer.BeforeStop = func(ctx context.Context) error {
		i.stage.Store(int32(holding))
		i.pools.Pause(ctx)
		return stops()
	}
	h, err := i.engine.HandOver(op.ctx, op.peer)
	return h.MirrorHasEverything, err
}

// letClientsGo ends what holds the clients of PgBouncer as soon as either host serves them. Both agents see to it,
// since either may be unable to reach PgBouncer. A PAUSE that no agent has given is a person's, and stays.
func (i *instance) letClientsGo(ctx context.Context, st hold.Status) {
	if file := i.state.File; i.managed && file.Epoch != i.begun {
		if i.begun = file.Epoch; file.Epoch > 1 && file.Primary == i.state.Self {
			i.pools.Suspect(ctx)
		}
	}
	if i.pools.Hold() && i.served(st) {
		i.pools.Resume()
	}
}

// served says whether clients that PgBouncer lets go on find a primary.
func (i *instance) served(st hold.Status) bool {
	return i.takesClients(st) && !i.leaves(st, holding) || i.partnerServes()
}
