//go:build linux

package postgres

import (
	"context"
	"os"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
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
	state.MaxReplicas, state.ReplicaLimit = slots.Capacity(number(0), number(1), number(2))
	if e.unpaired.Load() || !e.replicas.Observe(state, row.Bool(3)) {
		return
	}
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, slots.RoundTimeout)
		defer cancel()
		e.replicas.Maintain(ctx, r, e.warningConn.Bind(r))
	})
}

// dropKeepSlot drops the slots that a standby keeps for others, once it has left its pair. They would retain WAL
// forever if the data were used again.
func (e *Engine) dropKeepSlot(ctx context.Context) error {
	if err := archive.Forget(e.inst); err != nil {
		return err
	}
	r, err := e.currentRun()
	for _, name := range append([]string{slots.Keep, slots.Unarchived}, e.cfg.BackupSlots...) {
		switch dir := e.inst.Path("pg_replslot/" + name); {
		case err != nil || !filesys.Exists(dir):
		case r == nil:
			err = e.user.Do(func() error { return os.RemoveAll(dir) })
		case name == slots.Keep, name == slots.Unarchived:
			err = slots.Drop(ctx, e.actionConn.Bind(r), func(slot string) bool { return slot == name })
		default:
			err = slots.DropCopy(ctx, e.actionConn.Bind(r), name)
		}
	}
	return err
}
