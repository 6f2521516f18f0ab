//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"path/filepath"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/workload"
)

type mariadb struct{ base string }

func (m mariadb) initialize(ctx context.Context, data string) error {
	return mariadbtest.Init(ctx, m.base, data)
}

func (mariadb) install(ctx context.Context, admin workload.Session) error {
	// The template must not bring a GTID history without its binlog.
	_, err := admin.Query(ctx, "SET sql_log_bin = 0")
	return errors.Join(err, workload.For("mariadb").Install(ctx, admin))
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

func (mariadb) setLive(ctx context.Context, admin workload.Session, settings []fault) error {
	for _, f := range settings {
		if f.name() == "innodb_max_purge_lag_wait" {
			continue // Setting it changes nothing: the statement waits for the purge, which a busy table never finishes.
		}
		_, err := admin.Query(ctx, fmt.Sprintf("SET GLOBAL `%s` = %s", f.name(), lab.SettingLiteral(f.value())))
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

func (mariadb) hostEndpoint(h *lab.Host) endpoint {
	return endpoint{dial: h.Dial, socket: h.MariaDBSocket()}
}

func (m mariadb) connect(ctx context.Context, to endpoint, owner bool) (workload.Session, error) {
	return m.login(ctx, to, mariadbtest.Client, owner)
}

func (m mariadb) connectAdmin(ctx context.Context, to endpoint) (workload.Session, error) {
	return m.login(ctx, endpoint{dial: dialer("unix", to.socket)}, mariadbtest.Administrator(), true)
}

func (mariadb) login(ctx context.Context, to endpoint, user string, owner bool) (workload.Session, error) {
	config := mysql.NewConfig()
	config.User, config.DBName = user, mariadbtest.Client
	config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return to.dial(ctx) }
	config.Params = map[string]string{"autocommit": "1", "completion_type": "0", "sql_select_limit": "1000000"}
	if owner {
		maps.Copy(config.Params, map[string]string{"sql_mode": "0", "sql_big_selects": "1", "max_statement_time": "0"})
	}
	return workload.ConnectMariaDB(ctx, config)
}
