//go:build linux

package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// fixer holds the state of one Mend call.
type fixer struct {
	*examiner
	dry  bool
	done []engine.Fix
}

// applyFix applies one fix and records it. A dry run only records it.
func (m *fixer) applyFix(what, how string, work func() error) {
	done := engine.Fix{What: what, How: how}
	if !m.dry {
		done.Err = work()
	}
	m.done = append(m.done, done)
}

// applySQL applies a fix that consists of one SQL statement. revert is its inverse, or "" if the caller records that.
func (m *fixer) applySQL(ctx context.Context, what, statement, revert string) {
	m.applyFix(what, statement, func() error {
		_, err := m.query(ctx, statement)
		if err == nil && revert != "" {
			m.recordSQL(ctx, revert)
		}
		return err
	})
}

// Mend applies the fixes that need no administrator's decision. Changes inside the database are made on the primary
// only, and replicate. It reloads the server but never restarts it.
func (x *examiner) Mend(ctx context.Context, partner string, dry bool) []engine.Fix {
	if checks.FindManagerConflict(x.Instance) != nil {
		return nil // The files are the other manager's. Examine reports it.
	}
	m := &fixer{examiner: x, dry: dry}
	m.fixDirectories(ctx)
	m.fixAutostart(ctx)
	if err := x.connectServer(ctx); err != nil {
		return append(m.done, engine.Fix{What: "connect to the server", Err: err})
	}
	if x.run != nil && !x.copy && !x.vacant {
		m.fixRole(ctx)
		m.fixAutoConf(ctx)
	}
	m.fixSecrets(ctx)
	if x.run != nil {
		m.fixSettings(ctx)
		m.fixHBA(ctx, partner)
	}
	return m.done
}

func (m *fixer) fixDirectories(ctx context.Context) {
	for _, dir := range append(m.outerSocketDirs(), filepath.Dir(m.Cfg.LogFile)) {
		if filesys.Exists(dir) {
			continue
		}
		m.applyFix("create a directory", "mkdir "+dir+", for "+m.User.Name, func() error {
			recordMissing(ctx, dir)
			//nolint:gosec // Clients of other users reach the socket in it.
			return errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, m.User.UID, m.User.GID))
		})
	}
}

// fixAutostart leaves starting the server at boot to the agent.
func (m *fixer) fixAutostart(ctx context.Context) {
	const what = "let only the agent start the server at boot"
	units, _ := m.FindUnits(ctx) // checkOtherStarters reports the error.
	for _, unit := range units {
		if condition := m.UnitCondition(unit); condition.Lacking() {
			name, _ := condition.File()
			m.applyFix(what, "a condition for "+unit+" in "+name, func() error {
				recordMissing(ctx, filepath.Dir(name))
				m.recordFiles(ctx, name)
				return condition.Add()
			})
		}
	}
	if _, _, ok := m.DebianCluster(); !ok {
		return
	}
	text, err := m.ReadConfigFile(m.startConf())
	if err != nil || instance.StartMode(string(text)) != "auto" {
		return
	}
	var changed strings.Builder
	for line := range strings.Lines(string(text)) {
		if instance.StartWord(line) == "auto" {
			line = "manual" + instance.BootNote + "\n"
		}
		changed.WriteString(line)
	}
	m.recordFiles(ctx, m.startConf())
	m.applyFix(what, "auto becomes manual in "+m.startConf(),
		func() error { return dbuser.Rewrite(m.startConf(), []byte(changed.String()), m.User) })
}

// fixReloadTimeout is how long a server may take to read its files again.
const fixReloadTimeout = 5 * time.Second

// reload reloads the server and waits, so that new connections use the new files. The postmaster signals its children
// before it reads pg_hba.conf, but accepts no connection in between.
func (m *fixer) reload(ctx context.Context) error {
	const loaded = "select pg_conf_load_time()"
	before, err := m.query(ctx, loaded)
	if err != nil {
		return err
	}
	if _, err := m.query(ctx, "select pg_reload_conf()"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, fixReloadTimeout, sqlconn.ErrNotTaken)
	defer cancel()
	for {
		after, err := m.query(ctx, loaded)
		if err == nil && after[0].Text(0) != before[0].Text(0) {
			return nil
		}
		if err == nil {
			err = postmaster.Pause(ctx)
		}
		if err != nil {
			return fmt.Errorf("reload: %w; check the server log for configuration errors", err)
		}
	}
}

const rewindGrant = "grant the replication role what pg_rewind needs"

// fixRole creates the replication role or grants its missing privileges.
func (m *fixer) fixRole(ctx context.Context) {
	role := sqlconn.QuoteName(m.Cfg.ReplicationUser)
	row, err := m.roleRow(ctx)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "check the replication role", Err: err})
		return
	}
	if row == nil {
		m.createRole(ctx, role)
	}
	for i, attribute := range []string{"login", "replication"} {
		if alter := "alter role " + role; row != nil && !row.Bool(i) {
			m.applySQL(ctx, "let the replication role replicate", alter+" "+attribute, alter+" no"+attribute)
		}
	}
	grant := func(privilege string) {
		m.applySQL(ctx, rewindGrant, "grant "+privilege+" to "+role, "revoke "+privilege+" from "+role)
	}
	if row == nil || !row.Bool(2) {
		grant("pg_checkpoint")
	}
	for _, f := range checks.RewindFunctions() {
		if row == nil || strings.Contains(row.Text(3), f) {
			grant("execute on function pg_catalog." + f)
		}
	}
	// A new role has what everybody has.
	public, _ := m.query(ctx, "select where has_database_privilege('public', $1, 'connect')", m.Cfg.Database)
	if len(public) == 0 && (row == nil || !row.Bool(4)) {
		grant("connect on database " + sqlconn.QuoteName(m.Cfg.Database))
	}
}

// createRole creates the role with the password from the password file, generating one if needed.
func (m *fixer) createRole(ctx context.Context, role string) {
	create := "create role " + role + " login replication"
	drop := "drop role " + role
	if m.Cfg.ReplicationPassfile == "" {
		m.applySQL(ctx, "create the replication role without a password (replication_passfile is not set)", create, drop)
		return
	}
	password := m.AnyPassword()
	if password == "" {
		password = rand.Text()
		m.recordFiles(ctx, m.Cfg.ReplicationPassfile)
		m.applyFix("write a replication password to "+m.Cfg.ReplicationPassfile, "the mirror's agent gets it from there",
			func() error { return m.KeepPassword("", password) })
		if n := len(m.done); m.done[n-1].Err != nil {
			return // The role would be unusable without a saved password.
		}
	}
	m.applyFix("create the replication role "+m.Cfg.ReplicationUser,
		create+" password '...', from "+m.Cfg.ReplicationPassfile,
		func() error {
			secret, err := sqlconn.ScramSecret(password)
			if err == nil {
				_, err = m.query(ctx, create+" password '"+secret+"'")
			}
			if err == nil {
				m.recordSQL(ctx, drop)
			}
			return err
		})
}

func (m *fixer) fixSecrets(ctx context.Context) {
	for _, name := range []string{m.Cfg.ReplicationPassfile, m.Cfg.ReplicationTLS["sslkey"]} {
		info, err := os.Lstat(name)
		if name == "" || err != nil || !info.Mode().IsRegular() {
			continue
		}
		if before, err := filesys.ReadAttributes(name); err == nil && !m.dry &&
			(before.Mode&0o077 != 0 || before.UID != m.User.UID) {
			engine.RecordUndo(ctx, func(context.Context) error { return before.Apply(name) })
		}
		if info.Mode().Perm()&0o077 != 0 {
			m.applyFix("restrict the permissions of a secret", "chmod 0600 "+name, func() error { return os.Chmod(name, 0o600) })
		}
		if dbuser.Of(info, m.User).UID != m.User.UID {
			m.applyFix("change the owner of a secret", "chown "+m.User.Name+" "+name,
				func() error { return os.Lchown(name, m.User.UID, m.User.GID) })
		}
	}
}

// fixAutoConf resets settings that have no effect on a primary but would override the agent's on a mirror.
func (m *fixer) fixAutoConf(ctx context.Context) {
	rows, err := m.query(ctx, `select distinct name from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
		and name in ('primary_conninfo', 'primary_slot_name') order by 1`)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "read postgresql.auto.conf", Err: err})
	}
	for _, row := range rows {
		m.resetSetting(ctx, "let the agent choose the upstream", row.Text(0))
	}
	names, err := m.restoreLeftovers(ctx)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "look for leftovers of a restore", Err: err})
	}
	for _, name := range names {
		m.resetSetting(ctx, "remove recovery settings left by a restore", name)
	}
}

func (m *fixer) resetSetting(ctx context.Context, what, name string) {
	m.recordFiles(ctx, m.Path(pgconf.AutoConf))
	m.applySQL(ctx, what, "alter system reset "+name, "")
}
