//go:build linux

package postgres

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
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// mending is one call of Mend.
type mending struct {
	*examiner
	dry  bool
	done []engine.Mended
}

// do does one thing, or only says it.
func (m *mending) do(what, how string, work func() error) {
	done := engine.Mended{What: what, How: how}
	if !m.dry {
		done.Err = work()
	}
	m.done = append(m.done, done)
}

// sql does one statement at the server.
func (m *mending) sql(ctx context.Context, what, statement string) {
	m.do(what, statement, func() error {
		_, err := m.ask(ctx, statement)
		return err
	})
}

// Mend does what needs no decision of an administrator's. What lies in the database it does on the primary only,
// from where the mirror gets it. It reloads, and never restarts.
func (x *examiner) Mend(ctx context.Context, partner string, dry bool) []engine.Mended {
	m := &mending{examiner: x, dry: dry}
	m.mendDirectories()
	m.mendStarters()
	if err := x.meet(ctx); err != nil {
		return append(m.done, engine.Mended{What: "connect to the server", Err: err})
	}
	if x.run != nil && !x.copy && !x.vacant {
		m.mendRole(ctx)
		m.mendAutoConf(ctx)
	}
	m.mendSecrets()
	if x.run != nil {
		m.mendNeeds(ctx)
		m.mendHBA(ctx, partner)
	}
	return m.done
}

func (m *mending) mendDirectories() {
	for _, dir := range []string{m.cfg.SocketDir, filepath.Dir(m.cfg.LogFile)} {
		if exists(dir) {
			continue
		}
		m.do("make a directory", "mkdir "+dir+", for "+m.user.Name, func() error {
			//nolint:gosec // Clients of other users reach the socket in it.
			return errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, m.user.UID, m.user.GID))
		})
	}
}

// mendStarters leaves starting the server at boot to the agent.
func (m *mending) mendStarters() {
	if unit := redHatUnit(m.cfg.DataDir); unit != "" && redHatCondition(m.cfg.DataDir).Lacking() {
		name, _ := redHatCondition(m.cfg.DataDir).File()
		m.do("let only the agent start the server at boot", "a condition for "+unit+" in "+name,
			redHatCondition(m.cfg.DataDir).Add)
	}
	if _, _, ok := m.debianCluster(); !ok {
		return
	}
	text, err := os.ReadFile(m.startConf())
	if err != nil || startMode(string(text)) != "auto" {
		return
	}
	var changed strings.Builder
	for line := range strings.Lines(string(text)) {
		if startWord(line) == "auto" {
			line = "manual" + bootNote + "\n"
		}
		changed.WriteString(line)
	}
	m.do("let only the agent start the server at boot", "auto becomes manual in "+m.startConf(),
		func() error { return owner.Rewrite(m.startConf(), []byte(changed.String()), m.user) })
}

// reloadPatience is how long a server may take to read its files again.
const reloadPatience = 5 * time.Second

// reload lets the server read its files again, and waits until it has: whoever connects then is judged by them. The
// first process tells its children before it reads pg_hba.conf, but takes no connection in between.
func (m *mending) reload(ctx context.Context) error {
	const loaded = "select pg_conf_load_time()"
	before, err := m.ask(ctx, loaded)
	if err != nil {
		return err
	}
	if _, err := m.ask(ctx, "select pg_reload_conf()"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, reloadPatience, errNotTaken)
	defer cancel()
	for {
		after, err := m.ask(ctx, loaded)
		if err == nil && after[0].text(0) != before[0].text(0) {
			return nil
		}
		if err == nil {
			err = pause(ctx)
		}
		if err != nil {
			return fmt.Errorf("reload: %w; check the server log for configuration errors", err)
		}
	}
}

const rewindGrant = "grant the replication role what pg_rewind needs"

// mendRole makes the replication role, or gives it what it lacks.
func (m *mending) mendRole(ctx context.Context) {
	role := quoteName(m.cfg.ReplicationUser)
	row, err := m.roleRow(ctx)
	if err != nil {
		m.done = append(m.done, engine.Mended{What: "check the replication role", Err: err})
		return
	}
	switch {
	case row == nil:
		m.makeRole(ctx, role)
	case !row.true(0) || !row.true(1):
		m.sql(ctx, "let the replication role replicate", "alter role "+role+" login replication")
	}
	if row == nil || !row.true(2) {
		m.sql(ctx, rewindGrant, "grant pg_checkpoint to "+role)
	}
	if row == nil || row.text(3) != "0" {
		for _, f := range rewindRights() {
			m.sql(ctx, rewindGrant, "grant execute on function pg_catalog."+f+" to "+role)
		}
	}
	if row != nil && !row.true(4) {
		m.sql(ctx, rewindGrant, "grant connect on database "+quoteName(m.cfg.Database)+" to "+role)
	}
}

// makeRole gives the role the password of the password file, or writes there a new one.
func (m *mending) makeRole(ctx context.Context, role string) {
	create := "create role " + role + " login replication"
	if m.cfg.ReplicationPassfile == "" {
		m.sql(ctx, "make the replication role, without a password (replication_passfile is not set)", create)
		return
	}
	password := m.anyPassword()
	if password == "" {
		password = rand.Text()
		m.do("write a replication password to "+m.cfg.ReplicationPassfile, "the mirror's agent gets it from there",
			func() error { return m.keepPassword("", password) })
		if n := len(m.done); m.done[n-1].Err != nil {
			return // A role whose password nobody knows is of no use.
		}
	}
	m.do("create the replication role "+m.cfg.ReplicationUser, create+" password '...', from "+m.cfg.ReplicationPassfile,
		func() error {
			secret, err := scramSecret(password)
			if err == nil {
				_, err = m.ask(ctx, create+" password '"+secret+"'")
			}
			return err
		})
}

func (m *mending) mendSecrets() {
	for _, name := range []string{m.cfg.ReplicationPassfile, m.cfg.ReplicationTLS["sslkey"]} {
		info, err := os.Lstat(name)
		if name == "" || err != nil || !info.Mode().IsRegular() {
			continue
		}
		if info.Mode().Perm()&0o077 != 0 {
			m.do("restrict the permissions of a secret", "chmod 0600 "+name, func() error { return os.Chmod(name, 0o600) })
		}
		if owner.Of(info, m.user).UID != m.user.UID {
			m.do("change the owner of a secret", "chown "+m.user.Name+" "+name,
				func() error { return os.Lchown(name, m.user.UID, m.user.GID) })
		}
	}
}

// mendAutoConf takes out what is of no effect on a primary and would win over the agent's file on a mirror.
func (m *mending) mendAutoConf(ctx context.Context) {
	rows, err := m.ask(ctx, `select distinct name from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
		and name in ('primary_conninfo', 'primary_slot_name') order by 1`)
	if err != nil {
		m.done = append(m.done, engine.Mended{What: "read postgresql.auto.conf", Err: err})
	}
	for _, row := range rows {
		m.sql(ctx, "let the agent choose the upstream", "alter system reset "+row.text(0))
	}
	names, err := m.leftovers(ctx)
	if err != nil {
		m.done = append(m.done, engine.Mended{What: "look for leftovers of a restore", Err: err})
	}
	for _, name := range names {
		m.sql(ctx, "remove what a restore has left", "alter system reset "+name)
	}
}

// quoteName writes a name as SQL and pg_hba.conf take it, where it is not mistaken for a keyword.
func quoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
