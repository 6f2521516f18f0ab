//go:build linux

package checks

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
)

// partnerTimeout bounds the query for the partner's slots, which delays the other checks.
const partnerTimeout = 3 * time.Second

// logicalLevelSQL is true if logical decoding is on. From PostgreSQL 19 on, a logical slot on the primary turns it on,
// also with wal_level = replica.
const logicalLevelSQL = `coalesce(current_setting('effective_wal_level', true),
	current_setting('wal_level')) = 'logical'`

// standby is the state of a standby's slot synchronization.
type standby struct {
	enabled    bool   // sync_replication_slots is on
	configured bool   // so are the settings that it needs
	primary    string // host:port; "" while no WAL receiver is connected
	worker     int    // PID of the slot sync worker, or 0
	slots      slotNames
}

func readStandby(ctx context.Context, ask sqlconn.QueryFunc) (standby, error) {
	rows, err := ask(ctx, `select current_setting('sync_replication_slots')::bool,
		current_setting('hot_standby_feedback')::bool and `+logicalLevelSQL+`,
		sender_host, sender_port, (select max(pid) from pg_stat_activity where backend_type = 'slotsync worker')
		from (select) one left join pg_stat_wal_receiver on true`)
	if err != nil {
		return standby{}, err
	}
	row := rows[0]
	s := standby{enabled: row.Bool(0), configured: row.Bool(0) && row.Bool(1)}
	if row.Text(2) != "" {
		s.primary = net.JoinHostPort(row.Text(2), row.Text(3))
	}
	s.worker, _ = strconv.Atoi(row.Text(4)) // It is null without a worker.
	s.slots, err = listSlots(ctx, ask)
	return s, err
}

// mayNeedSlots is false if the server is known to be no standby of a primary with logical decoding.
func (c LogicalChecker) mayNeedSlots(ctx context.Context, ask sqlconn.QueryFunc) bool {
	// Earlier checks may have used up the round's time. ReadControl has its own timeout.
	control, err := c.ReadControl(context.WithoutCancel(ctx), c.Cfg.DataDir)
	switch {
	case err != nil:
		return true
	case control.State == "in production":
		return false
	case control.Logical || instance.MajorOf(c.Major()) < 19:
		return control.Logical
	}
	rows, err := ask(ctx, "select "+logicalLevelSQL)
	return err != nil || rows[0].Bool(0)
}

// warnUnread turns a failed query into a warning, because an ordinary failed check would not stop a switchover.
func (c LogicalChecker) warnUnread(err error) ([]engine.Warning, error) {
	if errors.Is(err, sqlconn.ErrNotReady) || errors.Is(err, sqlconn.ErrRefused) || errors.Is(err, context.Canceled) {
		return nil, err // The health check reports the server's state.
	}
	return c.warnUnsynchronized("this host's logical slots could not be read: "+engine.OneLine(err.Error()),
		"see the server log; the check is repeated"), nil
}

// compareSlots reports the primary's failover slots of which this standby has no usable copy.
func (c LogicalChecker) compareSlots(ctx context.Context, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	s, err := readStandby(ctx, ask)
	switch {
	case err != nil:
		return c.warnUnread(err)
	case s.primary == "" && s.enabled && !c.IsReplica:
		// The pair may be armed before the next check, and a switchover must not rely on this one.
		return []engine.Warning{warning.LogicalSlotsUnchecked.With(
			"logical slots are compared with the primary's once this host streams", "")}, nil
	case s.primary == "", c.IsReplica && !s.enabled:
		return nil, nil
	}
	wanted, err := c.listPartnerSlots(ctx, s.primary)
	if err != nil && s.enabled {
		return c.warnUnsynchronized("the primary's logical slots could not be read: "+engine.OneLine(err.Error()),
			"let "+c.Cfg.ReplicationUser+" connect to the primary's database "+c.Cfg.Database), nil
	}
	hasCopy := func(name string) bool { return slices.Contains(s.slots.failover, name) }
	missing := slices.DeleteFunc(wanted.failover, hasCopy)
	if len(missing) == 0 {
		return nil, err
	}
	s.wakeWorker()
	return c.warnUnsynchronized("logical slots ("+engine.JoinFew(missing)+") have no usable copy on this host: "+
		"if it were promoted now, their consumers would have to resynchronize", s.chooseRemedy(missing)), nil
}

// warnUnsynchronized returns a warning that is critical on the mirror, so that a switchover needs confirmation.
func (c LogicalChecker) warnUnsynchronized(text, remedy string) []engine.Warning {
	return []engine.Warning{warning.LogicalSlotNotSynchronized.If(c.IsReplica).With(text, remedy)}
}

func (c LogicalChecker) listPartnerSlots(ctx context.Context, address string) (slotNames, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, partnerTimeout))
	defer cancel()
	conn, err := c.DialPartner(ctx, address, c.Cfg.Database, false)
	if err != nil {
		return slotNames{}, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	return listSlots(ctx, func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return sqlconn.Query(ctx, conn, sql, args...)
	})
}

// wakeWorker ends the slot sync worker's sleep, which grows to 30 s while it waits for a slot. SIGUSR1 only sets a
// backend's latch.
func (s standby) wakeWorker() {
	if worker, err := process.Read(s.worker); err == nil {
		_ = worker.Signal(unix.SIGUSR1) // It also wakes by itself.
	}
}

func (s standby) chooseRemedy(missing []string) string {
	inTheWay := slices.IndexFunc(missing, func(name string) bool { return slices.Contains(s.slots.ordinary, name) })
	switch {
	case !s.configured:
		return "set wal_level = logical, sync_replication_slots = on and hot_standby_feedback = on on every host"
	case inTheWay >= 0:
		return "drop this host's own slot " + missing[inTheWay] + ", which blocks the synchronization"
	case s.worker == 0:
		return "see the server log for why the slot sync worker is not running"
	}
	return "keep their consumers running: a copy becomes usable once the primary's slot has advanced"
}
