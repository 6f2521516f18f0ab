//go:build linux

package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
)

// sessionSettings make a session independent of the server's defaults and of init_connect. Any account may set them.
// Each statement is shorter than the smallest max_allowed_packet, 1024 bytes.
func sessionSettings() []string {
	const unlimited = "18446744073709551615"
	return []string{
		"set session max_statement_time = 0, slow_query_log = 0, max_session_mem_used = 9223372036854775807, sql_mode = " +
			"'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', old_mode = 'UTF8_IS_UTF8MB3', names utf8mb4, autocommit = 1, " +
			"completion_type = 0, tx_isolation = 'READ-COMMITTED', tx_read_only = 0, lock_wait_timeout = 86400, " +
			"innodb_lock_wait_timeout = 86400, wait_timeout = 31536000, idle_transaction_timeout = 0, " +
			"idle_readonly_transaction_timeout = 0, idle_write_transaction_timeout = 0, net_read_timeout = 30, " +
			"net_write_timeout = 60, lc_messages = 'en_US', old_passwords = 0, query_cache_type = 0, sql_auto_is_null = 0",
		"set session sql_select_limit = " + unlimited + ", max_join_size = " + unlimited + ", sql_big_selects = 1, " +
			"sql_safe_updates = 0, sql_buffer_result = 0, sql_if_exists = 0, foreign_key_checks = 1, " +
			"unique_checks = 1, sql_quote_show_create = 1, system_versioning_asof = default, " +
			"tmp_memory_table_size = 16777216, max_heap_table_size = 16777216, tmp_disk_table_size = " + unlimited + ", " +
			"sort_buffer_size = 262144, max_sort_length = 1024, join_buffer_size = 262144, read_buffer_size = 131072, " +
			"read_rnd_buffer_size = 262144 /*M!110500 , max_tmp_session_space_usage = 0 */",
		obsoleteSettings,
	}
}

// obsoleteSettings no longer exist in MariaDB 12.
const obsoleteSettings = "set session big_tables = 0"

// AdminSettings need privileges that only the agent's own account has.
const AdminSettings = "set session binlog_format = 'ROW', binlog_row_image = 'FULL', gtid_domain_id = 0, " +
	"enforce_storage_engine = null"

// connector prepares every connection of a session, also one that replaces a lost connection.
type connector struct {
	driver.Connector
	session  *Session
	settings []string
}

// Connect opens a connection, applies the settings and records the connection's id.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.initSession(ctx, conn); err != nil {
		_ = conn.Close() // The first error is the cause.
		return nil, fmt.Errorf("set up the session: %w", err)
	}
	return conn, nil
}

func (c connector) initSession(ctx context.Context, conn driver.Conn) error {
	client, ok := conn.(interface {
		driver.ExecerContext
		driver.QueryerContext
	})
	if !ok {
		return errors.New("the driver cannot run statements directly")
	}
	for _, text := range c.settings {
		_, err := client.ExecContext(ctx, text, nil)
		// The inherited limit applies to the statement that lifts it.
		for tries := 0; tries < 10 && HasCode(err, CodeStatementTimeout); tries++ {
			_, err = client.ExecContext(ctx, text, nil)
		}
		if err != nil && (text != obsoleteSettings || !HasCode(err, CodeNoVariable)) {
			return err
		}
	}
	if c.session.quiet {
		_, _ = client.ExecContext(ctx, "set session sql_log_off = 1", nil) // The account may lack the privilege.
	}
	rows, err := client.QueryContext(ctx, "select concat(connection_id())", nil)
	if err != nil {
		return err
	}
	values := make([]driver.Value, 1)
	if err = rows.Next(values); err == nil {
		c.session.id.Store(fmt.Sprintf("%s", values[0]))
	}
	return errors.Join(err, rows.Close())
}
