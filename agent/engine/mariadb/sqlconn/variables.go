//go:build linux

package sqlconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// ReadOnlyColumn selects read_only as "1" or "0". MariaDB 12 turns the variable into an enum.
const ReadOnlyColumn = "concat(@@global.read_only) not in ('0', 'OFF') as closed"

// FilterVariables returns the variables that filter what a replica applies, each with its harmless values.
func FilterVariables() map[string][]string {
	return map[string][]string{
		"replicate_do_db": {""}, "replicate_ignore_db": {""}, "replicate_do_table": {""}, "replicate_ignore_table": {""},
		"replicate_wild_do_table": {""}, "replicate_wild_ignore_table": {""}, "replicate_rewrite_db": {""},
		"replicate_events_marked_for_skip": {"REPLICATE"}, "slave_skip_errors": {"", "OFF"},
		"slave_run_triggers_for_rbr": {"NO", "YES", "LOGGING"}, "sql_slave_skip_counter": {"0"},
	}
}

// FilterColumns selects the filter variables. Aliases would make the poll's statement longer than the smallest
// max_allowed_packet.
func FilterColumns() string {
	var columns []string
	for name := range FilterVariables() {
		columns = append(columns, "@@global."+name)
	}
	slices.Sort(columns)
	return strings.Join(columns, ", ")
}

// FiltersIn returns the filters in a row of FilterColumns, as "name = value".
func FiltersIn(found Row) (filters []string) {
	for name, harmless := range FilterVariables() {
		if value := found["@@global."+name]; !slices.Contains(harmless, value) {
			filters = append(filters, name+" = "+value)
		}
	}
	slices.Sort(filters)
	return filters
}

// NonEmpty returns those of the columns that have a value, as "name = value".
func NonEmpty(found Row, columns ...string) (set []string) {
	for _, name := range columns {
		if found[name] != "" {
			set = append(set, name+" = "+found[name])
		}
	}
	return set
}

// BinlogFilters returns the server's binlog filters, or "". It blocks while commits wait for the mirror or for
// disk space.
func (s *Session) BinlogFilters(ctx context.Context) (string, error) {
	found, err := s.QueryRow(ctx, "show master status")
	if err != nil {
		return "", fmt.Errorf("look for binary log filters: %w", err)
	}
	return strings.Join(NonEmpty(found, "binlog_do_db", "binlog_ignore_db"), ", "), nil
}

// DriftedSettings returns the fixed settings that need no restart and have another value now, with that value.
func (s *Session) DriftedSettings(ctx context.Context) (map[conf.Setting]string, error) {
	wanted := slices.DeleteFunc(conf.FixedSettings(), func(s conf.Setting) bool {
		// These depend on the role or apply only at startup.
		return slices.Contains([]string{"read_only", "event_scheduler", "skip_slave_start", "log_slave_updates",
			"rpl_semi_sync_slave_enabled", "gtid_domain_id", "relay_log_recovery"}, s.Name)
	})
	found, err := s.QueryRow(ctx, "select @@global."+strings.Join(conf.Names(wanted), ", @@global."))
	if err != nil {
		return nil, fmt.Errorf("read the server's settings: %w", err)
	}
	drift := map[conf.Setting]string{}
	for _, one := range wanted {
		if value := found["@@global."+one.Name]; !conf.SameValue(value, one.Value) {
			drift[one] = value
		}
	}
	return drift, nil
}

// ForcesStatements reports whether Galera's variable overrides every session's binlog_format, as it does even without
// Galera. Not every build has it.
func (s *Session) ForcesStatements(ctx context.Context) (bool, error) {
	found, err := s.QueryRow(ctx, "select @@global.wsrep_forced_binlog_format as format")
	if HasCode(err, CodeNoVariable) {
		return false, nil
	}
	return found["format"] == "STATEMENT", err
}

// CheckCommitDelay fails if a lone commit would wait for others to join it for a second or more.
func (s *Session) CheckCommitDelay(ctx context.Context) error {
	found, err := s.QueryRow(ctx,
		`select @@global.binlog_commit_wait_count > 1 and @@global.binlog_commit_wait_usec >= 1000000
		as delayed_commit`)
	if err == nil && found["delayed_commit"] != "0" {
		return supervisor.WithRemedy(errors.New("binlog_commit_wait_count and binlog_commit_wait_usec delay each commit by "+
			"a second or more"), "lower binlog_commit_wait_usec")
	}
	return err
}

// number returns the value of a column that is always numeric.
func (r Row) number(column string) int64 {
	n, _ := strconv.ParseInt(r[column], 10, 64)
	return n
}
