//go:build linux

package archive

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// Pair is what a Keeper needs of the instance's pair.
type Pair interface {
	// PartnerAddress returns the address of the host that a standby follows, or "".
	PartnerAddress() string
	// CreateSlot creates a slot, unless the instance is leaving the pair.
	CreateSlot(ctx context.Context, ask sqlconn.QueryFunc, name string) error
}

// Keeper prevents gaps in the archive, as the package comment describes. Calls of Maintain must not overlap.
type Keeper struct {
	Inst *instance.Instance
	Pair Pair
	// PartnerPushed returns the partner's result of [ReadPushed].
	PartnerPushed func() pgwal.Point

	recording   sync.Mutex // held while the record is changed
	backfilling atomic.Bool
	askedIn     string // the run in which the primary last answered
	failure     string // of the last round, so that it is logged once
}

// server is one sample of a running server.
type server struct {
	archives bool // archive_mode is on; with "always", a standby archives by itself
	standby  bool
	follows  bool // it is a standby with an upstream, and not just starting to be a primary
	hasSlot  bool
	// end is a primary's flush position, or without a timeline the end of a standby's WAL.
	end         pgwal.Point
	systemID    string
	segmentSize uint64
}

func readServer(ctx context.Context, ask sqlconn.QueryFunc) (server, error) {
	rows, err := ask(ctx, `select current_setting('archive_mode') = 'on', standby,
			standby and current_setting('primary_slot_name') <> '',
			exists (select from pg_get_replication_slots() where slot_name = $1),
			case when standby then greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0')
				else pg_current_wal_flush_lsn() end,
			case when standby then 0 else `+timelineSQL+` end,
			system_identifier, pg_size_bytes(current_setting('wal_segment_size'))
		from pg_is_in_recovery() standby, pg_control_system()`, slots.Unarchived)
	if err != nil {
		return server{}, err
	}
	row := rows[0]
	at, errLSN := pgwal.ParseLSN(row.Text(4))
	id, errID := strconv.ParseInt(row.Text(6), 10, 64) // SQL has no unsigned type.
	return server{
		archives: row.Bool(0), standby: row.Bool(1), follows: row.Bool(2), hasSlot: row.Bool(3),
		end:      pgwal.Point{Timeline: uint32(pgconf.WholeNumber(row.Text(5))), At: at},
		systemID: strconv.FormatUint(uint64(id), 10), segmentSize: uint64(pgconf.WholeNumber(row.Text(7))),
	}, errors.Join(errLSN, errID)
}

// Maintain runs one round, and returns the warnings. start runs the work that outlasts the round.
func (k *Keeper) Maintain(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, start background.Starter,
) []engine.Warning {
	var all []engine.Warning
	s, err := readServer(ctx, ask)
	switch {
	case err != nil: // The check for archive_failing reports that.
	case !s.archives:
		err = errors.Join(dropSlot(ctx, ask, s), k.updateRecord(s, func(r *record) { r.Unarchived = 0 }))
	case s.follows:
		if err = k.retain(ctx, r, ask, s); err != nil && ctx.Err() == nil && !r.Asked.Load() {
			all = append(all, warning.ReplicaSlotsFailed.With(
				"WAL that the primary has not archived may not be retained: "+engine.OneLine(err.Error()),
				"see the server log"))
		}
	case !s.standby:
		err = k.takeOver(ctx, r, ask, s, start)
	}
	k.logFailure(ctx, err)
	for _, g := range readRecord(k.Inst).Gaps {
		all = append(all, g.warning(k.Inst))
	}
	return all
}

func (k *Keeper) logFailure(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, sqlconn.ErrNotReady) || errors.Is(err, sqlconn.ErrRefused) {
		k.failure = ""
		return
	}
	if err.Error() != k.failure {
		k.failure = err.Error()
		k.Inst.Log.WarnContext(ctx, "could not keep track of unarchived WAL", slog.Any("error", err))
	}
}

// loadRecord ignores the record of another database.
func (k *Keeper) loadRecord(s server) record {
	if r := readRecord(k.Inst); r.SystemID == s.systemID {
		return r
	}
	return record{SystemID: s.systemID}
}

// updateRecord writes only a record that has changed.
func (k *Keeper) updateRecord(s server, change func(*record)) error {
	k.recording.Lock()
	defer k.recording.Unlock()
	before := readRecord(k.Inst)
	after := k.loadRecord(s)
	change(&after)
	if after.Unarchived == before.Unarchived && after.Pushed == before.Pushed && slices.Equal(after.Gaps, before.Gaps) {
		return nil
	}
	return writeRecord(k.Inst, after)
}

func dropSlot(ctx context.Context, ask sqlconn.QueryFunc, s server) error {
	if !s.hasSlot {
		return nil
	}
	return slots.Drop(ctx, ask, func(name string) bool { return name == slots.Unarchived })
}

// takeOver makes a primary archive the segments of earlier timelines. Each step can be repeated after a crash.
func (k *Keeper) takeOver(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, s server, start background.Starter,
) error {
	history, err := pgwal.Dir{Path: k.Inst.Path("pg_wal")}.ReadHistory(s.end)
	if err != nil {
		return errors.Join(err, dropSlot(ctx, ask, s)) // The slot would never advance.
	}
	b := &backfill{
		keeper: k, server: s, run: r, ask: ask, history: history, source: NewSource(k.Inst, s.systemID, s.segmentSize),
	}
	if known := k.loadRecord(s); known.Unarchived != 0 {
		if err := b.reopen(ctx, known.Unarchived); err != nil {
			return fmt.Errorf("queue the former primary's WAL: %w", err)
		}
	}
	err = errors.Join(dropSlot(ctx, ask, s), k.updateRecord(s, func(r *record) {
		r.Gaps = slices.DeleteFunc(r.Gaps, func(g gap) bool { return g.isClosedBy(k.PartnerPushed()) })
	}))
	if err != nil || k.backfilling.Load() {
		return err
	}
	if _, err := b.unblockArchiver(ctx); err != nil {
		return err
	}
	if pending, err := b.listPending(); err != nil || len(pending) == 0 {
		return err
	}
	k.backfilling.Store(true)
	started := start(ctx, func(ctx context.Context) {
		defer k.backfilling.Store(false)
		if err := b.archivePending(ctx); err != nil && ctx.Err() == nil && !r.Asked.Load() {
			k.Inst.Log.WarnContext(ctx, "could not archive the former primary's WAL yet", slog.Any("error", err))
		}
	})
	if !started {
		k.backfilling.Store(false)
	}
	return nil
}
