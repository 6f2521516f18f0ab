//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/internal/safefile"
)

// Some settings let a mirror acknowledge a transaction and end up with other rows than its primary. The pair is not
// ready while one is in force. Removing a filter does not bring the skipped rows back, so the mirror records that it
// has run with one, and is cloned when none is left.

// filterVariables returns the variables that filter what a replica applies, each with its harmless values.
func filterVariables() map[string][]string {
	return map[string][]string{
		"replicate_do_db": {""}, "replicate_ignore_db": {""}, "replicate_do_table": {""}, "replicate_ignore_table": {""},
		"replicate_wild_do_table": {""}, "replicate_wild_ignore_table": {""}, "replicate_rewrite_db": {""},
		"replicate_events_marked_for_skip": {"REPLICATE"}, "slave_skip_errors": {"", "OFF"},
		"slave_run_triggers_for_rbr": {"NO", "YES", "LOGGING"}, "sql_slave_skip_counter": {"0"},
	}
}

// filterColumns selects the filter variables. Aliases would make the poll's statement longer than the smallest
// max_allowed_packet.
func filterColumns() string {
	var columns []string
	for name := range filterVariables() {
		columns = append(columns, "@@global."+name)
	}
	slices.Sort(columns)
	return strings.Join(columns, ", ")
}

// filtersIn returns the filters in a row of filterColumns, as "name = value".
func filtersIn(found row) (filters []string) {
	for name, harmless := range filterVariables() {
		if value := found["@@global."+name]; !slices.Contains(harmless, value) {
			filters = append(filters, name+" = "+value)
		}
	}
	slices.Sort(filters)
	return filters
}

// nonEmpty returns those of the columns that have a value, as "name = value".
func nonEmpty(found row, columns ...string) (set []string) {
	for _, name := range columns {
		if found[name] != "" {
			set = append(set, name+" = "+found[name])
		}
	}
	return set
}

// logFilters returns what keeps transactions out of the server's binary log; "" if nothing does. It waits while
// commits queue for the mirror or for disk space.
func (s *session) logFilters(ctx context.Context) (string, error) {
	found, err := s.one(ctx, "show master status")
	if err != nil {
		return "", fmt.Errorf("look for binary log filters: %w", err)
	}
	return strings.Join(nonEmpty(found, "binlog_do_db", "binlog_ignore_db"), ", "), nil
}

// recordSourceFilter records the filters of the primary's binary log.
func (f *following) recordSourceFilter(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, partnerPatience, errors.New("the primary does not answer"))
	defer cancel()
	s, err := f.meet(ctx, f.peer)
	if err != nil {
		return err
	}
	defer s.close()
	filters, err := s.logFilters(ctx)
	if err != nil {
		return err
	}
	return f.writeNote(func(n *note) { n.SourceFilter = filters })
}

// recordFilters records a mirror's filters, and reports whether it needs a clone because they have gone.
func (e *Engine) recordFilters(filters []string) (needsClone bool, err error) {
	was := e.readNote()
	if was.SourceFilter != "" {
		filters = append(filters, was.SourceFilter+" on the primary")
	}
	if len(filters) == 0 {
		return was.Filtered != "", nil
	}
	return false, e.writeNote(func(n *note) { n.Filtered = strings.Join(filters, ", ") })
}

// lookAtFilters reports a mirror's filters with every poll, since rows are skipped from the first moment.
func (e *Engine) lookAtFilters(filters []string, state *engine.State) {
	needsClone, err := e.recordFilters(filters)
	w := engine.Warning{
		Code: "replication_filter", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
		Remedy: "remove the setting, also from the option files; the mirror is then cloned",
	}
	if err != nil {
		warn(state, checkFailed("filter_record_failed", "whether the mirror has skipped rows", err))
	}
	switch was := e.readNote(); {
	case needsClone:
		state.Following = false
		w.Text, w.Remedy = "the mirror has run with "+was.Filtered+" and may lack acknowledged rows", "let it be cloned"
	case len(filters) > 0:
		w.Text = "the mirror acknowledges rows that it does not store: " + strings.Join(filters, ", ")
	case was.SourceFilter != "":
		w.Text = "the mirror does not receive all rows: its primary has " + was.SourceFilter
	default:
		return
	}
	warn(state, w)
}

// skippedRowsWarning reports that this host was promoted although it had skipped rows. Both hosts have the same GTIDs,
// so nothing else shows the difference. The record is a file of its own, which the operator deletes.
func (e *Engine) skippedRowsWarning() ([]engine.Warning, error) {
	name, filters := e.stateFile(".filtered"), e.readNote().PromotedWith
	var err error
	if filters == "" {
		text, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		filters = strings.TrimSpace(string(text))
	} else if err = safefile.Replace(name, []byte(filters+"\n"), true); err == nil {
		err = e.writeNote(func(n *note) { n.PromotedWith = "" })
	}
	return []engine.Warning{{
		Code: "promoted_with_filter", Severity: engine.SeverityCritical,
		Text: "this host was promoted after it had run with " + filters + ", and may lack acknowledged rows",
		Remedy: "copy the missing rows from the former primary, or from its DATA_DIR.diverged-TIME if it was cloned; " +
			"then delete " + name,
	}}, err
}

// runSettingsSeen is what settingWarnings remembers of one run. Only one round of checks runs at a time.
type runSettingsSeen struct {
	run string
	// logFilters returns the result of the single query per run. These filters cannot change at run time.
	logFilters func(context.Context) (string, error)
	// Sessions with ids above statementFrom and up to statementTo were opened while binlog_format was STATEMENT.
	statementFrom, statementTo uint64
	statement                  bool
}

var errLogBusy = errors.New("commits are queued in the binary log")

// askLogFilters starts the query and returns a function that fetches its answer. The query has no timeout, because
// each abandoned one would leave a thread blocked in the server.
func (e *Engine) askLogFilters(ctx context.Context, r *process.Run) func(context.Context) (string, error) {
	var filters string
	var err error
	done := make(chan struct{})
	e.background(ctx, r, func(ctx context.Context) {
		defer close(done)
		err = e.withSession(ctx, func(ctx context.Context, s *session) (err error) {
			filters, err = s.logFilters(ctx)
			return err
		})
	})
	return func(ctx context.Context) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, askPatience)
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
		seen.logFilters = e.askLogFilters(ctx, r)
	}
	logFilters, err := seen.logFilters(ctx)
	if err != nil {
		if !errors.Is(err, errLogBusy) {
			seen.logFilters = nil
		}
		list = append(list, checkFailed("settings_unknown", "the binary log's filters", err))
	}
	found, err := e.checking.one(ctx, "select @@global.binlog_format as format, @@global.slave_exec_mode as mode, "+
		"@@global.gtid_strict_mode as strict, @@global.sql_select_limit as select_limit, "+
		"@@global.read_binlog_speed_limit as speed_limit, @@global.encrypt_binlog as encrypted, "+filterColumns())
	if err != nil {
		return append(list, checkFailed("settings_unknown", "the server's settings", err))
	}
	if logFilters != "" {
		list = append(list, engine.Warning{
			Code: "binlog_filter", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text:   "as a primary, this server acknowledges rows that no mirror receives: " + logFilters,
			Remedy: "remove the setting from the option files and restart the server",
		})
	}
	if found["mode"] != "STRICT" || found["strict"] != "1" {
		list = append(list, engine.Warning{
			Code: "divergence_hidden", Severity: engine.SeverityWarning,
			Text:    "slave_exec_mode = IDEMPOTENT or gtid_strict_mode = OFF hides differences between primary and mirror",
			Command: "SET GLOBAL slave_exec_mode = STRICT, GLOBAL gtid_strict_mode = ON",
		})
	}
	if found["select_limit"] == "0" {
		list = append(list, engine.Warning{
			Code: "replication_impossible", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true,
			Text:    "no mirror can connect to this server while it has sql_select_limit = 0",
			Command: "SET GLOBAL sql_select_limit = DEFAULT",
		})
	}
	if !primary {
		if found["encrypted"] == "1" {
			list = append(list, engine.Warning{
				Code: "relay_log_encrypted", Severity: engine.SeverityWarning, Remedy: "encrypt the disk instead",
				Text: "with encrypt_binlog, a mirror whose server or applier has stopped cannot be promoted until it has " +
					"replicated again",
			})
		}
		if found["speed_limit"] != "0" {
			list = append(list, engine.Warning{
				Code: "replication_throttled", Severity: engine.SeverityWarning,
				Text: "read_binlog_speed_limit delays the primary's commits", Command: "SET GLOBAL read_binlog_speed_limit = 0",
			})
		}
		return list
	}
	list = append(list, e.driftWarnings(ctx)...)
	if filters := filtersIn(found); len(filters) > 0 {
		list = append(list, engine.Warning{
			Code: "replication_filter", Severity: engine.SeverityWarning, BlocksSwitchover: true,
			Text:   "as a mirror, this server would skip rows: " + strings.Join(filters, ", "),
			Remedy: "remove the setting, also from the option files",
		})
	}
	return append(list, e.formatWarnings(ctx, r, found["format"])...)
}

// formatWarnings reports statement logging on a primary: in force, or kept by sessions that began while it was.
func (e *Engine) formatWarnings(ctx context.Context, r *process.Run, format string) []engine.Warning {
	forced, errForced := e.checking.forcesStatements(ctx)
	all, err := e.checking.sessions(ctx)
	if err = cmp.Or(err, errForced); err != nil {
		return []engine.Warning{checkFailed("settings_unknown", "the sessions' binlog_format", err)}
	}
	seen := &e.settingsSeen
	wasStatement := seen.statement
	seen.statement = format == "STATEMENT"
	var affected []string
	var newest uint64
	for _, found := range all {
		id, _ := strconv.ParseUint(found["id"], 10, 64) // The server lists numbers.
		newest = max(newest, id)
		if id > seen.statementFrom && (wasStatement || id <= seen.statementTo) && found.isClient() && !e.isAgent(r, found) {
			affected = append(affected, found["id"])
		}
	}
	if wasStatement {
		seen.statementTo = newest
	}
	w := engine.Warning{Code: "binlog_format", Severity: engine.SeverityCritical, NotReady: true, BlocksSwitchover: true}
	switch {
	case forced:
		w.Text = "wsrep_forced_binlog_format = STATEMENT lets the mirror compute different values than the primary"
		w.Command = unforceFormat
	case seen.statement:
		w.Text = "binlog_format = STATEMENT lets the mirror compute different values than the primary"
		w.Command = "SET GLOBAL binlog_format = ROW"
	case len(affected) > 0:
		w.Text = "sessions " + firstFew(affected) + " still have binlog_format = STATEMENT, " +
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
	set, err := e.adminSettings(ctx)
	return err == nil && len(nonEmpty(set, "binlog_do_db", "binlog_ignore_db")) > 0
}
