//go:build linux

package postgres

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/replicas"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

var _ engine.Replicator = (*Engine)(nil)

// SetTopology stores the pair's hosts. Slots and pg_hba.conf are updated in the background, from the next Observe on.
func (e *Engine) SetTopology(t engine.Topology) { e.replicas.SetTopology(t) }

// replicasSQL lists the columns of observeSQL that observeReplicas reads.
const replicasSQL = `current_setting('max_wal_senders'), current_setting('max_replication_slots'),
	(select count(*) from pg_get_replication_slots() where slot_name not like 'witness\_%' and not temporary),
	exists (select from pg_get_replication_slots() where slot_name = '` + slots.Keep + `')`

// observeReplicas completes the state of a server whose role is known, and starts the upkeep that is due.
func (e *Engine) observeReplicas(ctx context.Context, r *postmaster.Run, row sqlconn.Row, state *engine.State) {
	number := func(i int) int { return pgconf.WholeNumber(row.Text(i)) }
	state.MaxReplicas, state.ReplicaLimit = replicas.Capacity(number(0), number(1), number(2))
	if e.unpaired.Load() || !e.replicas.Observe(state, row.Bool(3)) {
		return
	}
	e.goBackground(func() {
		ctx, cancel := e.runContext(ctx, r, replicas.RoundTimeout)
		defer cancel()
		e.replicas.Maintain(ctx, r, e.warningConn.Bind(r))
	})
}

// dropKeepSlot drops the keep slot of an instance that has left its pair. The slot would
// retain WAL forever if the data were used again.
func (e *Engine) dropKeepSlot(ctx context.Context) error {
	const dir = "pg_replslot/" + slots.Keep
	if !fsutil.Exists(e.inst.Path(dir)) {
		return nil
	}
	if r, err := e.currentRun(); err != nil {
		return err
	} else if r != nil {
		return slots.Drop(ctx, e.actionConn.Bind(r), func(slot string) bool { return slot == slots.Keep })
	}
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Root.RemoveAll(dir)
}
