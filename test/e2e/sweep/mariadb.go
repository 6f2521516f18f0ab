package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

type mariadb struct{ base string }

func newMariaDB() (mariadb, error) {
	base, err := mariadbtest.Base()
	return mariadb{base: base}, err
}

func (m mariadb) initialize(ctx context.Context, data string) error {
	return mariadbtest.Init(ctx, m.base, data)
}

func (mariadb) schema() []string {
	// The template must not bring a GTID history without its binlog.
	return []string{"SET sql_log_bin = 0", "USE " + mariadbtest.Client, createTable}
}

func (mariadb) readCatalog(ctx context.Context, admin session) (catalog, error) {
	rows, err := admin.query(ctx, `SELECT LOWER(variable_name), variable_type,
		variable_scope = 'SESSION ONLY' OR (read_only = 'YES' AND command_line_argument IS NULL),
		numeric_min_value, numeric_max_value, global_value, enum_value_list
		FROM information_schema.system_variables ORDER BY 1`)
	var all catalog
	for _, row := range rows {
		s := setting{name: row[0]}
		switch kind, members := row[1], strings.Split(row[6], ","); {
		case row[2] == "1":
			s.excluded = excludedConstant
		case row[4] != "":
			s.min, s.max, s.current = row[3], row[4], row[5]
		case kind == "BOOLEAN":
			s.choices = []string{"ON", "OFF"}
		case row[6] == "":
			s.excluded = excludedText
		case kind == "SET":
			s.choices = append([]string{"", row[6]}, members...)
		case kind == "FLAGSET":
			flags := slices.DeleteFunc(members, func(flag string) bool { return flag == "default" })
			s.choices = []string{strings.Join(flags, "=on,") + "=on", strings.Join(flags, "=off,") + "=off"}
		default:
			s.choices = members
		}
		all = append(all, s)
	}
	return all, err
}

func (mariadb) configLines(settings []fault) []string {
	lines := []string{"innodb_buffer_pool_size=16M", "innodb_log_file_size=8M", "aria_pagecache_buffer_size=8M",
		"key_buffer_size=1M"}
	for _, f := range settings {
		// Some variables have no option, and are only set live.
		lines = append(lines, fmt.Sprintf("loose_%s=%s", f.name(), f.value()))
	}
	return lines
}

var plainNumber = regexp.MustCompile(`^-?[0-9.]+$`)

func (mariadb) setLive(ctx context.Context, admin session, settings []fault) error {
	// The session has inherited sql_mode, in which '' may mean NULL.
	if _, err := admin.query(ctx, "SET SESSION sql_mode = 0"); err != nil {
		return err
	}
	for _, f := range settings {
		if f.name() == "innodb_max_purge_lag_wait" {
			continue // Setting it changes nothing: the statement waits for the purge, which a busy table never finishes.
		}
		value := f.value()
		if !plainNumber.MatchString(value) {
			value = "'" + value + "'"
		}
		_, err := admin.query(ctx, fmt.Sprintf("SET GLOBAL `%s` = %s", f.name(), value))
		if _, refused := errors.AsType[*mysql.MySQLError](err); err != nil && !refused {
			return fmt.Errorf("set %s: %w", f.name(), err)
		}
	}
	return nil
}

func (m mariadb) loneCommand(dir, ip string, settings []fault) (*exec.Cmd, endpoint, error) {
	options, socket := filepath.Join(dir, "my.cnf"), filepath.Join(dir, "socket")
	err := errors.Join(mariadbtest.OwnDir(dir), mariadbtest.OptionFile(options, m.base, m.configLines(settings)...))
	cmd := exec.Command(filepath.Join(m.base, "sbin", "mariadbd"), "--defaults-file="+options,
		"--user="+mariadbtest.OSUser(), "--datadir="+filepath.Join(dir, "data"), "--tmpdir="+dir, "--socket="+socket,
		"--log-bin="+filepath.Join(dir, "binlog"), "--bind-address="+ip, "--port=3306")
	return cmd, endpoint{dial: dialer("tcp", net.JoinHostPort(ip, "3306")), socket: socket}, err
}

func (mariadb) hostEndpoint(h *fleet.Host) endpoint {
	return endpoint{dial: h.Dial, socket: h.MariaDBSocket()}
}

func (m mariadb) connect(ctx context.Context, to endpoint) (session, error) {
	return m.login(ctx, to.dial, mariadbtest.Client)
}

func (m mariadb) connectAdmin(ctx context.Context, to endpoint) (session, error) {
	return m.login(ctx, dialer("unix", to.socket), mariadbtest.Administrator())
}

func (mariadb) login(ctx context.Context, dial func(context.Context) (net.Conn, error), user string) (session, error) {
	config := mysql.NewConfig()
	config.User, config.DBName, config.Logger = user, mariadbtest.Client, &mysql.NopLogger{}
	config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	s := mariadbSession{pool: sql.OpenDB(connector)}
	if s.conn, err = s.pool.Conn(ctx); err != nil {
		return nil, errors.Join(err, s.pool.Close())
	}
	return s, nil
}

func (mariadb) commit(ctx context.Context, s session, statements ...string) error {
	// Spelled out, so that neither autocommit nor completion_type matters.
	const begin, commit = "START TRANSACTION", "COMMIT AND NO CHAIN NO RELEASE"
	for _, sql := range slices.Concat([]string{begin}, statements, []string{commit}) {
		if _, err := s.query(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

type mariadbSession struct {
	pool *sql.DB
	conn *sql.Conn
}

func (s mariadbSession) query(ctx context.Context, statement string) ([][]string, error) {
	cursor, err := s.conn.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer cursor.Close()
	columns, err := cursor.Columns()
	if err != nil {
		return nil, err
	}
	fields := make([]any, len(columns))
	for i := range fields {
		fields[i] = new(sql.NullString)
	}
	var rows [][]string
	for cursor.Next() {
		if err := cursor.Scan(fields...); err != nil {
			return nil, err
		}
		row := make([]string, len(fields))
		for i, field := range fields {
			row[i] = field.(*sql.NullString).String
		}
		rows = append(rows, row)
	}
	return rows, cursor.Err()
}

func (s mariadbSession) close() {
	_ = s.conn.Close()
	_ = s.pool.Close()
}
