//go:build linux

package mariadb

import (
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/test/enginetest"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

func TestContract(t *testing.T) {
	t.Parallel()
	mariadbtest.Require(t)
	enginetest.Run(t, func(t *testing.T) enginetest.Pair {
		a, b := newHosts(t, func(c *Config) { c.ConfigFile = filepath.Dir(c.DataDir) + ".cnf" })
		a.becomePrimary(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		a.awaitDeferred()
		a.mustExec("create database shop", "create table shop.t (n int)")
		primary := a.asPeer()
		primary.Mirror = b.asPeer().Mirror
		return enginetest.Pair{
			Primary: enginetest.Host{Engine: a.Engine, Peer: primary},
			Mirror: enginetest.Host{
				Engine: b.Engine, Peer: b.asPeer(), DataDir: b.cfg.DataDir,
				StartByHand: func() { b.startManually() },
			},
			Write: func() { a.mustExec("insert into shop.t values (1)") },
			BlockApply: func() func() {
				c := b.openClient("")
				check(t, c.ExecAll(t.Context(), "lock tables shop.t read"))
				return c.Close
			},
			BlockedCause: "waits for a lock",
		}
	})
}
