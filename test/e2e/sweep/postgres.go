//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/workload"
)

type postgres struct{ bin string }

func (p postgres) initialize(ctx context.Context, data string) error {
	err := postgrestest.InitPrimary(ctx, postgrestest.Options{
		BinDir: p.bin, DataDir: data, InitArgs: []string{"--wal-segsize=1", "--data-checksums"},
		Settings: map[string]string{"shared_buffers": "16MB"},
	})
	if err != nil {
		return err
	}
	// Without a certificate, ssl = on would count as unusable.
	cmd := exec.CommandContext(ctx, "setpriv", "--reuid", postgrestest.OSUser(), "--regid", postgrestest.OSUser(),
		"--init-groups", "openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
		"-days", "365", "-subj", "/CN=sweep", "-keyout", "server.key", "-out", "server.crt")
	cmd.Dir = data
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("create the server's certificate with openssl: %w: %s", err, out)
	}
	return nil
}

func (postgres) install(ctx context.Context, admin workload.Session) error {
	return workload.For("postgres").Install(ctx, admin)
}

func (postgres) configLines(settings []fault) []string {
	var lines []string
	for _, f := range settings {
		lines = append(lines, fmt.Sprintf("%s = '%s'", f.name(), f.value()))
	}
	return lines
}

func (p postgres) setLive(ctx context.Context, admin workload.Session, settings []fault) error {
	for _, line := range p.configLines(settings) {
		_, err := admin.Query(ctx, "ALTER SYSTEM SET "+line)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); err != nil && (!ok || refusal.Severity != "ERROR") {
			return err
		}
	}
	_, err := admin.Query(ctx, "SELECT pg_reload_conf()")
	return err
}

func (p postgres) loneCommand(dir, ip string, settings []fault) (*exec.Cmd, endpoint, error) {
	data := filepath.Join(dir, "data")
	config := filepath.Join(dir, "postgresql.conf")
	lines := append([]string{fmt.Sprintf("include '%s/postgresql.conf'", data)}, p.configLines(settings)...)
	err := errors.Join(os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644),
		postgrestest.OwnDir(dir, postgrestest.OSUser()))
	// Shared memory is touched only as it is used, so only a limit on address space keeps huge values out of the pairs.
	cmd := exec.Command("prlimit", fmt.Sprintf("--as=%d", maxProcessMemory),
		"setpriv", "--reuid", postgrestest.OSUser(), "--regid", postgrestest.OSUser(), "--init-groups",
		filepath.Join(p.bin, "postgres"), "-D", data, "-c", "config_file="+config, "-h", ip, "-p", "5432", "-k", dir)
	return cmd, endpoint{dial: dialer("tcp", net.JoinHostPort(ip, "5432"))}, err
}

func (postgres) hostEndpoint(h *lab.Host) endpoint { return endpoint{dial: h.Dial} }

func (p postgres) connectAdmin(ctx context.Context, to endpoint) (workload.Session, error) {
	return p.connect(ctx, to, true)
}

func (postgres) connect(ctx context.Context, to endpoint, owner bool) (workload.Session, error) {
	config, err := pgconn.ParseConfig("host=127.0.0.1 dbname=postgres sslmode=disable user=" + workload.PostgresUser)
	if err != nil {
		return nil, err
	}
	config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return to.dial(ctx) }
	// A timeout of 1 ms must hit the agent's sessions, not the judge's. A standby refuses serializable transactions.
	maps.Copy(config.RuntimeParams, map[string]string{
		"statement_timeout": "0", "lock_timeout": "0", "idle_session_timeout": "0",
		"idle_in_transaction_session_timeout": "0", "default_transaction_isolation": "read committed",
	})
	if owner {
		config.User, config.RuntimeParams["jit"] = "postgres", "off"
	}
	return workload.ConnectPostgres(ctx, config)
}
