//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Some settings let a mirror acknowledge a transaction and end up with other rows than its primary. The pair is not
// ready while one is in force. Removing a filter does not bring the skipped rows back, so the mirror records that it
// has run with one, and is cloned when none is left.

// recordSourceFilter records the filters of the primary's binary log.
func (f *rejoin) recordSourceFilter(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, instance.PartnerTimeout, errors.New("the primary does not answer"))
	defer cancel()
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return err
	}
	defer s.Close()
	if f.peer.Async {
		ctx, cancel = context.WithTimeoutCause(ctx, engine.ScaleTimeout(ctx, engine.ScaleTimeout(ctx, quickQueryTimeout)),
			errLogBusy)
		defer cancel()
	}
	filters, err := s.BinlogFilters(ctx)
	if errors.Is(err, errLogBusy) {
		return nil // Commits may be waiting for this replica to become the mirror, which asks again.
	}
	if err != nil {
		return err
	}
	return f.inst.UpdateMeta(func(n *instance.Meta) { n.SourceFilter = filters })
}

// sourceFilterTimeout is long, because the query waits while the primary's binlog is stuck, and each abandoned one
// leaves a thread blocked there.
const sourceFilterTimeout = time.Hour

// watchSourceFilter repeats recordSourceFilter on a replicating standby. A primary that restarts in place can gain or
// lose a filter, and the standby's server then reconnects without a rejoin.
func (e *Engine) watchSourceFilter(ctx context.Context, r *process.Run, following bool) {
	_, _ = e.notices.sourceFilter.Latest(ctx, background.Check[struct{}]{
		Subject: fmt.Sprint(r.ID, following), Start: e.tasks.Until(r.Gone),
		Interval: noticeInterval, Timeout: sourceFilterTimeout,
		Run: func(ctx context.Context) (nothing struct{}) {
			peer := e.currentPeer()
			if !following || peer.Address == "" {
				return nothing
			}
			if err := e.refreshSourceFilter(ctx, peer); err != nil { // The primary warns for as long as it has a filter.
				e.log.DebugContext(ctx, "could not read the primary's binlog filters", slog.Any("error", err))
			}
			return nothing
		},
	})
}

func (e *Engine) refreshSourceFilter(ctx context.Context, peer engine.Peer) error {
	peer.Password = nil // Only a rejoin may replace the stored password.
	s, err := e.inst.ConnectPartner(ctx, peer)
	if err != nil {
		return err
	}
	defer s.Close()
	filters, err := s.BinlogFilters(ctx)
	if err != nil || e.currentPeer().Address != peer.Address { // The answer can outlast a failover.
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		isRecorded := n.SourceFilter == "" || n.Filtered != "" // Otherwise no clone would follow the removal.
		if n.Role == instance.WasMirror && isRecorded {
			n.SourceFilter = filters
		}
	})
}

// recordFilters records a mirror's filters, and reports whether it needs a clone because they were removed.
func (e *Engine) recordFilters(filters []string) (needsClone bool, err error) {
	was := e.inst.ReadMeta()
	if was.SourceFilter != "" {
		filters = append(filters, was.SourceFilter+" on the primary")
	}
	if len(filters) == 0 {
		return was.Filtered != "", nil
	}
	return false, e.inst.UpdateMeta(func(n *instance.Meta) { n.Filtered = strings.Join(filters, ", ") })
}

// observeFilters reports a mirror's filters with every poll, since rows are skipped from the first moment.
func (e *Engine) observeFilters(filters []string, state *engine.State) {
	needsClone, err := e.recordFilters(filters)
	w := warning.ReplicationFilter.Fill(engine.Warning{
		Remedy: "remove the setting, also from the option files; the mirror is then cloned",
	})
	if err != nil {
		warn(state, checkFailed(warning.FilterRecordFailed, "whether the mirror has skipped rows", err))
	}
	switch was := e.inst.ReadMeta(); {
	case needsClone:
		state.Following = false
		w.Text = "the mirror has run with " + was.Filtered + " and may lack acknowledged rows"
		w.Remedy = "let it be cloned"
	case len(filters) > 0:
		w.Text = "the mirror acknowledges rows that it does not store: " + strings.Join(filters, ", ")
	case was.SourceFilter != "":
		w.Text = "the mirror does not receive all rows: its primary has " + was.SourceFilter
		w.Remedy = "remove the setting on the primary, and restart it; this standby is then cloned"
	default:
		return
	}
	warn(state, w)
}

// skippedRowsWarning reports that this host was promoted although it had skipped rows. Both hosts have the same GTIDs,
// so nothing else shows the difference. The record is a file of its own, which the operator deletes.
func (e *Engine) skippedRowsWarning() ([]engine.Warning, error) {
	name := e.inst.StateFile(agentfile.Filtered)
	filters, err := e.inst.ReadRecord(name, func(n *instance.Meta) *string { return &n.PromotedWith })
	if filters == "" {
		return nil, err
	}
	return []engine.Warning{warning.PromotedWithFilter.With(
		"this host was promoted after it had run with "+filters+", and may lack acknowledged rows",
		"copy the missing rows from the former primary, or from its saved directory if it was cloned; "+
			"then delete "+name)}, err
}

// runSettingsSeen is the per-run state of settingWarnings. Only one round of checks runs at a time.
type runSettingsSeen struct {
	run string
	// logFilters returns the result of the single query per run. These filters cannot change at run time.
	logFilters func(context.Context) (string, error)
	// Sessions with ids above statementFrom and up to statementTo were opened while binlog_format was STATEMENT.
	statementFrom, statementTo uint64
	statement                  bool
}

var errLogBusy = errors.New("commits are queued in the binary log")

// queryBinlogFilters starts the query and returns a function that fetches its answer. The query has no timeout, because
// each abandoned one would leave a thread blocked in the server.
func (e *Engine) queryBinlogFilters(ctx context.Context, r *process.Run) func(context.Context) (string, error) {
	var filters string
	var err error
	done := make(chan struct{})
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		defer close(done)
		err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
			filters, err = s.BinlogFilters(ctx)
			return err
		})
	})
	return func(ctx context.Context) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, quickQueryTimeout)
		defer cancel()
		select {
		case <-done:
			return filters, err
		case <-ctx.Done():
			return "", errLogBusy
		}
	}
}

// settingWarnings reports the settings that endanger rows on either host, as they are now.
func (e *Engine) settingWarnings(ctx context.Context, r *process.Run, primary bool) (list []engine.Warning) {
	seen := &e.settingsSeen
	if seen.run != r.ID {
		*seen = runSettingsSeen{run: r.ID}
	}
	if seen.logFilters == nil {
		seen.logFilters = e.queryBinlogFilters(ctx, r)
	}
	logFilters, err := seen.logFilters(ctx)
	if err != nil {
		if !errors.Is(err, errLogBusy) {
			seen.logFilters = nil
		}
		list = append(list, checkFailed(warning.SettingsUnknown, "the binary log's filters", err))
	}
	found, err := e.checkConn.QueryRow(ctx, "select @@global.binlog_format as format, @@global.slave_exec_mode as mode, "+
		"@@global.gtid_strict_mode as strict, @@global.sql_select_limit as select_limit, "+
		"@@global.read_binlog_speed_limit as speed_limit, @@global.encrypt_binlog as encrypted, "+
		tableDefaultsConflict+" as conflict, "+sqlconn.FilterColumns())
	if err != nil {
		return append(list, checkFailed(warning.SettingsUnknown, "the server's settings", err))
	}
	if logFilters != "" {
		list = append(list, e.newBinlogFilterWarning(logFilters, primary))
	}
	if found["mode"] != "STRICT" || found["strict"] != "1" {
		list = append(list, warning.DivergenceHidden.Fill(engine.Warning{
			Text:    "slave_exec_mode = IDEMPOTENT or gtid_strict_mode = OFF hides differences between primary and mirror",
			Command: "SET GLOBAL slave_exec_mode = STRICT, GLOBAL gtid_strict_mode = ON",
		}))
	}
	if err := e.allowPurging(ctx, primary); err != nil {
		list = append(list, warning.CheckFailed.With("expired binlog files may never be deleted: "+err.Error(),
			"run SET GLOBAL "+purgeVariable+" = 0"))
	}
	list = append(list, e.replicationBlockers(found, primary)...)
	if !primary {
		if found["encrypted"] == "1" {
			list = append(list, warning.RelayLogEncrypted.With(
				"with encrypt_binlog, a mirror whose server or applier has stopped cannot be promoted until it has "+
					"replicated again", "encrypt the disk instead"))
		}
		if found["speed_limit"] != "0" {
			list = append(list, warning.ReplicationThrottled.Fill(engine.Warning{
				Text:    "read_binlog_speed_limit delays the primary's commits",
				Command: "SET GLOBAL read_binlog_speed_limit = 0",
			}))
		}
		return list
	}
	list = append(list, e.driftWarnings(ctx)...)
	if filters := sqlconn.FiltersIn(found); len(filters) > 0 {
		list = append(list, warning.ReplicationFilter.If(true).With(
			"as a mirror, this server would skip rows: "+strings.Join(filters, ", "),
			"remove the setting, also from the option files"))
	}
	return append(list, e.formatWarnings(ctx, r, found["format"])...)
}

// newBinlogFilterWarning reports binlog_do_db or binlog_ignore_db. A standby still applies every row, and only leaves
// some out of its own binlog.
func (e *Engine) newBinlogFilterWarning(filters string, primary bool) engine.Warning {
	text := "after a promotion, this standby would acknowledge rows that no mirror receives: "
	if primary {
		text = "as a primary, this server acknowledges rows that no mirror receives: "
	}
	return e.withRestart(primary, warning.BinlogFilter.With(text+filters, "remove the setting from the option files"))
}

// withRestart adds the restart of this server to the remedy of a warning that blocks switchovers. A plain
// "pair restart" includes a switchover, and would be refused.
func (e *Engine) withRestart(primary bool, w engine.Warning) engine.Warning {
	partner := e.notices.comparison.currentPartner()
	switch {
	case partner.Pair == "":
		w.Remedy += ", and restart the server"
	case primary:
		w.Remedy += ", then restart the primary, with write downtime"
		w.Command = "witnessctl pair restart " + proc.ShellQuote(partner.Pair) + " --interrupt"
	default:
		w.Remedy += ", then stop this standby's server, which its agent starts again"
		w.Command = e.shutdownCommand()
		w.CommandHost = partner.Self
	}
	return w
}

// shutdownCommand returns the shell command that stops the server.
func (e *Engine) shutdownCommand() string {
	return "mariadb-admin --socket=" + proc.ShellQuote(e.cfg.Socket) + " shutdown"
}

// tableDefaultsConflict is true on a server that refuses to create an InnoDB table with its default options.
const tableDefaultsConflict = "(@@global.innodb_compression_default and " +
	"(@@global.innodb_default_row_format = 'redundant' or not @@global.innodb_file_per_table))"

// replicationBlockers reports the settings that stop replication in one of the server's roles.
func (e *Engine) replicationBlockers(settings sqlconn.Row, primary bool) (found []engine.Warning) {
	if settings["select_limit"] == "0" {
		w := warning.ReplicationImpossible.With("no mirror can connect to this server while it has sql_select_limit = 0", "")
		w.Command = "SET GLOBAL sql_select_limit = DEFAULT"
		found = append(found, w)
	}
	if settings["conflict"] == "1" {
		found = append(found, e.withRestart(primary, warning.ReplicationImpossible.With(
			"CREATE TABLE fails on this server, also when replicated: innodb_compression_default = ON needs "+
				"a file per table and a row format other than REDUNDANT",
			"remove innodb_compression_default from the option files")))
	}
	return found
}

// formatWarnings reports statement logging on a primary: in force, or kept by sessions that began while it was.
func (e *Engine) formatWarnings(ctx context.Context, r *process.Run, format string) []engine.Warning {
	forced, errForced := e.checkConn.ForcesStatements(ctx)
	all, err := e.checkConn.ProcessList(ctx)
	if err = cmp.Or(err, errForced); err != nil {
		return []engine.Warning{checkFailed(warning.SettingsUnknown, "the sessions' binlog_format", err)}
	}
	seen := &e.settingsSeen
	wasStatement := seen.statement
	seen.statement = format == "STATEMENT"
	var affected []string
	var newest uint64
	for _, found := range all {
		id, _ := strconv.ParseUint(found["id"], 10, 64) // The values are always numeric.
		newest = max(newest, id)
		if id > seen.statementFrom && (wasStatement || id <= seen.statementTo) && found.IsClient() && !e.isAgent(r, found) {
			affected = append(affected, found["id"])
		}
	}
	if wasStatement {
		seen.statementTo = newest
	}
	w := warning.BinlogFormat.With("", "")
	switch {
	case forced:
		w.Text = "wsrep_forced_binlog_format = STATEMENT lets the mirror compute different values than the primary"
		w.Command = unforceFormat
	case seen.statement:
		w.Text = "binlog_format = STATEMENT lets the mirror compute different values than the primary"
		w.Command = "SET GLOBAL binlog_format = ROW"
	case len(affected) > 0:
		w.Text = "sessions " + engine.JoinFew(affected) + " still have binlog_format = STATEMENT, " +
			"so the mirror may compute other values"
		w.Remedy = "reconnect those clients"
	default:
		seen.statementFrom = max(seen.statementFrom, newest)
		return nil
	}
	return []engine.Warning{w}
}

// filtersLog reports whether the option files keep some databases out of the binary log.
func (e *Engine) filtersLog(ctx context.Context) bool {
	set, err := e.inst.ReadOptions(ctx)
	return err == nil && len(sqlconn.NonEmpty(set, "binlog_do_db", "binlog_ignore_db")) > 0
}
