//go:build linux

package postgres

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// TestLowerSettings checks that a host with lower required settings than its partner works as a standby, as the
// primary and as a mirror again, and keeps its own higher values.
func TestLowerSettings(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{
			"max_connections": "150", "max_worker_processes": "12", "max_wal_senders": "14",
			"max_prepared_transactions": "5", "max_locks_per_transaction": "180",
		}
	})
	b.editConfig().Settings = map[string]string{"max_connections": "50", "max_locks_per_transaction": "200"}
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create table t (n int)")
	b.becomeMirror(a)
	if got := b.queryValue(requiredSQL); got != "150 12 14 5 200" {
		t.Errorf("the mirror runs with %s", got)
	}

	// Raising the setting on the primary pauses replay on the running mirror.
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.editConfig().Settings["max_connections"] = "170"
	a.becomePrimary(b)
	ask := func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return sqlconn.Query(ctx, b.newClient().PgConn, sql, args...)
	}
	eventually(t, "the mirror names the setting", func() error {
		text, err := b.inst.TooLow(t.Context(), ask)
		if err == nil && text == "" {
			err = os.ErrNotExist
		}
		return err
	})
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.becomeMirror(a)
	a.mustExec("insert into t values (1)")
	if text, err := b.inst.TooLow(t.Context(), ask); text != "" || err != nil {
		t.Errorf("after a new start: %s, %v", text, err)
	}
	a.crashServer()
	b.becomePrimary(a)
	if n := b.queryValue("select count(*) from t"); n != "1" {
		t.Errorf("%s rows", n)
	}
}

const requiredSQL = `select concat_ws(' ', current_setting('max_connections'), current_setting('max_worker_processes'),
	current_setting('max_wal_senders'), current_setting('max_prepared_transactions'),
	current_setting('max_locks_per_transaction'))`

// TestConfigured: the files are read as PostgreSQL reads them.
func TestConfigured(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	conf := a.inst.Path("postgresql.conf")
	more := filepath.Join(filepath.Dir(a.Engine.cfg.DataDir), "more")
	check(t, postgrestest.OwnDir(more, postgrestest.OSUser()))
	for name, text := range map[string]string{
		"b.conf": "Max_Connections '60' # fewer\n", "a.conf": "max_connections = 50\n", ".c.conf": "max_connections = 40\n",
		"c.txt": "max_connections = 30\n", "one": "max_wal_senders=0x10\nmax_locks_per_transaction = 070\n",
	} {
		check(t, os.WriteFile(filepath.Join(more, name), []byte(text), 0o644))
	}
	check(t, appendLine(conf, "include_dir '"+more+"'\ninclude '"+more+"/one'\ninclude_if_exists 'none'"))
	check(t, os.WriteFile(a.inst.Path(pgconf.AutoConf), []byte("max_prepared_transactions = '3'\n"), 0o600))
	configured := a.inst.ConfiguredSettings()
	for _, s := range pgconf.RequiredSettings() {
		own, ok := configured[s.Name]
		if !ok {
			own = s.Default(instance.MajorOf(a.inst.Major()))
		}
		want, err := a.inst.PlainValue(t.Context(), s.Name)
		check(t, err)
		if pgconf.WholeNumber(own) != pgconf.WholeNumber(want) {
			t.Errorf("%s: read %s, PostgreSQL has %s", s.Name, own, want)
		}
	}
}
