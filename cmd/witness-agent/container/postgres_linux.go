package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// postgresImage is the official postgres image.
type postgresImage struct{ superuser string }

func newPostgres() (image, error) {
	user, err := readVariable("POSTGRES_USER")
	p := postgresImage{superuser: cmp.Or(user, "postgres")}
	return p, errors.Join(err, os.Setenv("POSTGRES_USER", p.superuser))
}

func (postgresImage) userName() string             { return "postgres" }
func (postgresImage) officialDataDir() string      { return os.Getenv("PGDATA") }
func (postgresImage) dataMarker() string           { return "PG_VERSION" }
func (postgresImage) gateMarker() string           { return "standby.signal" }
func (postgresImage) configureServer(string) error { return nil }

func (p postgresImage) describeInstance(dataDir, address string) section {
	return section{"name": "main", "engine": "postgres", "postgres": section{
		"data_dir": dataDir, "listen": ":5432", "advertise": net.JoinHostPort(address, "5432"),
		"superuser": p.superuser, "replication_passfile": dataDir + ".witness.pass",
	}}
}

func (p postgresImage) createFiles(ctx context.Context, s server) error {
	password, errPassword := readVariable("POSTGRES_PASSWORD")
	more, errMore := readVariable("POSTGRES_INITDB_ARGS")
	method := cmp.Or(os.Getenv("POSTGRES_HOST_AUTH_METHOD"), "scram-sha-256")
	switch err := errors.Join(errPassword, errMore); {
	case err != nil:
		return err
	case password == "" && method != "trust":
		return errors.New("the superuser needs a password: set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE")
	case os.Getenv("POSTGRES_INITDB_WALDIR") != "":
		return errors.New("POSTGRES_INITDB_WALDIR is not supported, because a host has one volume: remove it")
	}
	// The official image also lets a shell split these arguments. Unlike there, 127.0.0.1 is not trusted: with the
	// host's network, or a gate, other programs connect from it.
	if err := s.run(ctx, "", "bash", "-c", `exec initdb --username "$POSTGRES_USER" --auth-local trust `+
		`--auth-host scram-sha-256 --pwfile <(echo "${POSTGRES_PASSWORD:-$SRANDOM$SRANDOM$SRANDOM}") --no-instructions `+
		more); err != nil {
		return err
	}
	return addHBARule(s.dataDir, "host all all all "+method)
}

// addHBARule appends a rule to pg_hba.conf unless it is there.
func addHBARule(dataDir, rule string) error {
	root, err := os.OpenRoot(dataDir) // The database's user could redirect root with a link.
	if err != nil {
		return err
	}
	defer root.Close()
	const name = "pg_hba.conf"
	text, err := root.ReadFile(name)
	if err != nil || strings.Contains(string(text), "\n"+rule+"\n") {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n" + rule + "\n")
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("add a rule to %s: %w", filepath.Join(dataDir, name), err)
	}
	return nil
}

func (postgresImage) environment(dataDir string) []string { return []string{"PGDATA=" + dataDir} }

func (postgresImage) serverCommand(dataDir string) []string {
	return []string{"postgres", "-D", dataDir}
}
func (postgresImage) privateOptions() []string   { return []string{"-c", "listen_addresses="} }
func (postgresImage) stopSignal() syscall.Signal { return syscall.SIGINT }

func (p postgresImage) pingCommand() []string { return p.psql("postgres", "--command", "select") }

func (p postgresImage) psql(database string, args ...string) []string {
	// A database name that is given as an argument could be a connection string.
	return append([]string{"env", "PGDATABASE=" + database, "psql", "--no-psqlrc", "--no-password", "--quiet",
		"--host", "/var/run/postgresql", "--username", p.superuser, "--set", "ON_ERROR_STOP=1"}, args...)
}

func (p postgresImage) createDatabase(ctx context.Context, s server) error {
	name, err := readVariable("POSTGRES_DB")
	name = cmp.Or(name, p.superuser)
	if err := errors.Join(err, os.Setenv("POSTGRES_DB", name)); err != nil {
		return err
	}
	return s.run(ctx, `select format('create database %I', :'name')
		where not exists (select from pg_database where datname = :'name') \gexec`,
		p.psql("postgres", "--set", "name="+name)...)
}

func (p postgresImage) clientCommand() []string { return p.psql(os.Getenv("POSTGRES_DB")) }

// admitAgents allows any address, because those of containers change. The role has a random password.
func (p postgresImage) admitAgents(ctx context.Context, s server) error {
	if err := addHBARule(s.dataDir, "host replication,postgres witness_replication all scram-sha-256"); err != nil {
		return err
	}
	return s.run(ctx, "do $$ begin perform pg_reload_conf(); end $$", p.psql("postgres")...)
}
