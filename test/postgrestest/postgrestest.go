// Package postgrestest creates PostgreSQL instances for tests and demos: it finds the binaries and prepares a data
// directory for a pair over loopback. Package postgres runs the servers.
//
// The instances trust loopback connections, so they are for single-user machines only. This package must not import
// package postgres, whose tests use it.
package postgrestest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
)

// These match the defaults of package postgres.
const (
	superuser       = "postgres"
	replicationUser = "witness_replication"
)

// OSUser returns a user who may run PostgreSQL: the current one, or "postgres" for root.
func OSUser() string {
	if os.Geteuid() == 0 {
		return "postgres"
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "postgres"
}

// Options configures InitPrimary.
type Options struct {
	BinDir          string            // "" is Binaries()
	DataDir         string            // must be empty or missing
	OSUser          string            // "" is OSUser()
	Superuser       string            // "" is "postgres"
	ReplicationUser string            // "" is "witness_replication"
	Settings        map[string]string // added to postgresql.conf
	InitArgs        []string          // more options of initdb
}

func (o *Options) fillDefaults() error {
	if o.BinDir == "" {
		dir, err := Binaries()
		if err != nil {
			return err
		}
		o.BinDir = dir
	}
	if o.OSUser == "" {
		o.OSUser = OSUser()
	}
	if o.Superuser == "" {
		o.Superuser = superuser
	}
	if o.ReplicationUser == "" {
		o.ReplicationUser = replicationUser
	}
	return nil
}

// InitPrimary creates a data directory that an engine can promote and its partner can clone. It has a replication
// role with the privileges for pg_rewind, and trusts loopback connections. The server is stopped on return.
func InitPrimary(ctx context.Context, o Options) error {
	if err := o.fillDefaults(); err != nil {
		return err
	}
	if err := OwnDir(o.DataDir, o.OSUser); err != nil {
		return err
	}
	local := "trust"
	if o.OSUser == o.Superuser {
		local = "peer"
	}
	args := append([]string{"--pgdata=" + o.DataDir, "--username=" + o.Superuser, "--encoding=UTF8",
		"--locale=C.UTF-8", "--auth-local=" + local, "--auth-host=trust", "--no-sync"}, o.InitArgs...)
	if err := o.run(ctx, "", "initdb", args...); err != nil {
		return err
	}
	var settings strings.Builder
	for name, value := range o.Settings {
		fmt.Fprintf(&settings, "%s = '%s'\n", name, value)
	}
	if err := appendFile(filepath.Join(o.DataDir, "postgresql.conf"), settings.String()); err != nil {
		return err
	}
	return o.run(ctx, roleSQL(o.ReplicationUser), "postgres", "--single", "-D", o.DataDir, "postgres")
}

// roleSQL returns the SQL that creates the replication role, one statement per line for single-user mode. It
// grants the privileges from pg_rewind's manual, and pg_checkpoint, which the engine needs before a rewind.
func roleSQL(role string) string {
	quoted := `"` + strings.ReplaceAll(role, `"`, `""`) + `"`
	statements := []string{
		"create role " + quoted + " login replication",
		"grant pg_checkpoint to " + quoted,
	}
	for _, function := range []string{
		"pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)",
		"pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)",
	} {
		statements = append(statements, "grant execute on function pg_catalog."+function+" to "+quoted)
	}
	return strings.Join(statements, ";\n") + ";\n"
}

// run runs one of PostgreSQL's binaries as the instance's owner.
func (o *Options) run(ctx context.Context, input, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(o.BinDir, program), args...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8"}
	cmd.Stdin = strings.NewReader(input)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	attr, err := runAs(o.OSUser)
	if err != nil {
		return err
	}
	cmd.SysProcAttr = attr
	err = cmd.Run()
	// A single-user server reports a failed statement and goes on.
	if err == nil && strings.Contains(out.String(), "ERROR:") {
		err = errors.New("a statement failed")
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out.String())
	}
	return nil
}

// OwnDir creates a directory that only the given user can access.
func OwnDir(dir, owner string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create a directory for %s: %w", owner, err)
	}
	if os.Geteuid() != 0 {
		return nil
	}
	uid, gid, err := lookupIDs(owner)
	if err != nil {
		return err
	}
	if err := os.Chown(dir, uid, gid); err != nil {
		return fmt.Errorf("create a directory for %s: %w", owner, err)
	}
	return nil
}

func lookupIDs(name string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, fmt.Errorf("look up user %s: %w", name, err)
	}
	uid, errUID := strconv.Atoi(u.Uid)
	gid, errGID := strconv.Atoi(u.Gid)
	return uid, gid, errors.Join(errUID, errGID)
}

func appendFile(name, text string) error {
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("add settings: %w", err)
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
