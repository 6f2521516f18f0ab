//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// TestUpgradeWithIdleSlot: only clients' changes keep a slot from being upgraded, and the check finds them. The socket
// directory has a name that pg_upgrade cannot quote.
func TestUpgradeWithIdleSlot(t *testing.T) {
	startLongTest(t)
	base := newBase(t)
	for _, major := range []string{"17", "18"} {
		check(t, os.Symlink(filepath.Dir(postgrestest.RequireMajor(t, major)), filepath.Join(base, major)))
	}
	a := newHost(t, base, "a", func(c *Config) {
		c.BinDir, c.SocketDir = base+"/17/bin", base+"/Ann's"
		check(t, postgrestest.OwnDir(c.SocketDir, c.OSUser))
		check(t, postgrestest.InitPrimary(t.Context(), postgrestest.Options{
			BinDir: c.BinDir, DataDir: c.DataDir, InitArgs: []string{"--wal-segsize=1"},
			Settings: map[string]string{"wal_level": "logical", "autovacuum": "off"},
		}))
	})
	a.becomePrimary(a)
	check(t, a.ReleaseCommits(t.Context()))
	a.mustExec("select pg_create_logical_replication_slot('changes', 'pgoutput')")
	a.mustExec("create schema unsent")
	e, err := NewUpgradable(a.cfg, testLogger(t))
	check(t, err)
	defer e.Close()
	upgrader, _ := e.(engine.Upgrader)
	to := engine.Upgrade{Version: 18, Primary: true}
	wantErrorText(t, upgrader.CheckUpgrade(t.Context(), to), "slot changes has unsent changes")

	a.mustExec("select pg_replication_slot_advance('changes', pg_current_wal_lsn())")
	r, err := a.currentRun()
	check(t, err)
	check(t, a.probeCommit(t.Context(), r))
	check(t, upgrader.CheckUpgrade(t.Context(), to))
	check(t, a.ReleaseCommits(t.Context()))
	check(t, upgrader.ConvertData(t.Context(), to.Version))
	check(t, upgrader.RevertUpgrade(t.Context()))
}
