//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// PostgreSQL identifies a synchronous standby only by its application_name, so any receiver with the mirror's name can
// acknowledge commits: a copied data directory, a restored machine, or pg_receivewal with a copied connection string.
// The replication slot identifies the real mirror, because only one receiver can use it.

// sendersSQL lists the WAL senders with the mirror's name, ignoring case as PostgreSQL does. It skips new
// connections, which send nothing yet and are refused if the slot is in use.
const sendersSQL = `
	select pid, state, flush_lsn, replay_lsn, coalesce(host(client_addr), 'this host') as client,
		coalesce(pid = (select active_pid from pg_replication_slots where slot_name = $1), false) as own
	from pg_stat_replication
	where lower(application_name) = $1 and state in ('catchup', 'streaming', 'stopping')`

// errDuplicateReceiver means that a receiver which is not the mirror could acknowledge commits in its place.
var errDuplicateReceiver = errors.New("another receiver has the mirror's name")

// duplicateReceivers describes the receivers that use the mirror's name without its slot, or returns "".
func duplicateReceivers(ctx context.Context, ask sqlconn.QueryFunc, receiver string) (string, error) {
	rows, err := ask(ctx, "select pid, client from ("+sendersSQL+") s where not own order by pid", receiver)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	who := make([]string, len(rows))
	for i, row := range rows {
		who[i] = fmt.Sprintf("%s (sender %s)", row.Text(1), row.Text(0))
	}
	return fmt.Sprintf("%s streams under the mirror's name %s without its slot and could acknowledge commits instead "+
		"of the mirror, so commits do not count as held", strings.Join(who, ", "), receiver), nil
}

// duplicateTimeout is how long a duplicate may take to disappear. When a mirror reconnects, its old sender releases the
// slot just before it leaves pg_stat_replication.
const duplicateTimeout = 300 * time.Millisecond

// checkNoDuplicate refuses to hold commits while another receiver uses the mirror's name.
func (e *Engine) checkNoDuplicate(ctx context.Context, r *postmaster.Run, receiver string) error {
	for deadline := clock.Now().Add(duplicateTimeout); ; {
		who, err := duplicateReceivers(ctx, e.actionConn.Bind(r), receiver)
		if err != nil || who == "" {
			return err
		}
		if clock.Now().After(deadline) {
			return fmt.Errorf("%w: %s; %s", errDuplicateReceiver, who, duplicateRemedy)
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("wait until no other receiver has the mirror's name: %w", err)
		}
	}
}

// duplicateWarnings reports receivers that have the mirror's name.
func (e *Engine) duplicateWarnings(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	receiver := e.currentReceiver()
	if receiver == "" {
		return nil, nil
	}
	who, err := duplicateReceivers(ctx, ask, receiver)
	if err != nil || who == "" {
		return nil, err
	}
	return []engine.Warning{warning.DuplicateReceiver.With(who, duplicateRemedy)}, nil
}

const duplicateRemedy = "give it another application_name, or stop it"
