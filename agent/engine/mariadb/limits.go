//go:build linux

package mariadb

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// applierSettings lift the limits at which a mirror would fail on a transaction that the primary has committed, or
// delay its acknowledgement. They affect no client.
const applierSettings = "set global slave_max_statement_time = 0, global slave_max_allowed_packet = 1073741824, " +
	"global read_binlog_speed_limit = 0"

// liftLimits is liftSharedLimits for a replay, which also applies serially: parallel workers drop their queue when the
// reader meets the torn end of a file. Replication must be stopped.
func (e *Engine) liftLimits(ctx context.Context) (restore func(), err error) {
	return e.liftSharedLimits(ctx, true)
}

// liftSharedLimits also lifts the limits that the applier shares with clients, until restore is called. The metadata
// keeps their values for restoreLimits, in case restore fails or the agent dies first.
func (e *Engine) liftSharedLimits(ctx context.Context, serial bool) (restore func(), err error) {
	const unlimited = "9223372036854771712"
	lifted := []conf.Setting{
		{Name: "max_binlog_cache_size", Value: unlimited},
		{Name: "max_binlog_stmt_cache_size", Value: unlimited},
		{Name: "max_session_mem_used", Value: unlimited},
		{Name: "lock_wait_timeout", Value: "86400"},
		{Name: "innodb_lock_wait_timeout", Value: "86400"},
		{Name: "tx_read_only", Value: "0"},
	}
	if serial {
		lifted = append(lifted, conf.Setting{Name: "slave_parallel_mode", Value: "none"})
	}
	before, err := e.adminConn.QueryRow(ctx, "select @@global."+strings.Join(conf.Names(lifted), ", @@global."))
	if err != nil {
		return nil, err
	}
	var lift, assignments []string
	for _, s := range lifted {
		lift = append(lift, "global "+s.Name+" = "+s.Value)
		assignments = append(assignments, s.Name+" = "+before["@@global."+s.Name]) // a number or a keyword
	}
	undo := strings.Join(assignments, "\n")
	run := e.lastRun().ID
	if was := e.inst.ReadMeta(); was.LimitsRun == run {
		undo = was.Limits // They are still lifted.
	}
	if err := e.inst.UpdateMeta(func(n *instance.Meta) {
		n.Limits = undo
		n.LimitsRun = run
		n.Serial = n.Serial || serial
	}); err != nil {
		e.log.WarnContext(ctx, "could not record the limits lifted for the replay", slog.Any("error", err))
	}
	restore = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), quickQueryTimeout)
		defer cancel()
		if err := e.setLimits(ctx, e.adminConn, undo); err != nil {
			e.log.WarnContext(ctx, "the limits that were lifted for the replay are not restored yet", slog.Any("error", err))
		}
	}
	if err := e.adminConn.ExecAll(ctx, applierSettings, "set "+strings.Join(lift, ", ")); err != nil {
		restore()
		return nil, err
	}
	return restore, nil
}

// restoreLimits restores the limits after an interrupted replay, unless a server restart has already done so.
func (e *Engine) restoreLimits(ctx context.Context, s *sqlconn.Session) error {
	was := e.inst.ReadMeta()
	if was.LimitsRun != e.lastRun().ID {
		was.Limits = ""
	}
	return e.setLimits(ctx, s, was.Limits)
}

// setLimits runs the assignments and deletes their record.
func (e *Engine) setLimits(ctx context.Context, s *sqlconn.Session, assignments string) (err error) {
	// One by one: slave_parallel_mode cannot change while an interrupted replay is running.
	for one := range strings.Lines(assignments) {
		err = errors.Join(err, s.ExecAll(ctx, "set global "+one))
	}
	if err != nil {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		n.Limits = ""
		n.LimitsRun = ""
	})
}
