//go:build linux

package postgres

import (
	"testing"

	"github.com/witnessd/witnessd/test/enginetest"
	"github.com/witnessd/witnessd/test/postgrestest"
)

func TestContract(t *testing.T) {
	t.Parallel()
	postgrestest.Require(t)
	enginetest.Run(t, func(t *testing.T) enginetest.Pair {
		a, b := newHosts(t)
		a.becomePrimary(b)
		check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
		a.mustExec("create table t (n int)")
		return enginetest.Pair{
			Primary: enginetest.Host{Engine: a.Engine, Peer: a.asPeer()},
			Mirror: enginetest.Host{
				Engine: b.Engine, Peer: b.asPeer(), DataDir: b.cfg.DataDir,
				StartByHand: func() { b.byHand("start", "-w", "-o", b.handOptions()) },
			},
			Write: func() { a.mustExec("insert into t values (1)") },
			BlockApply: func() func() {
				b.mustExec("select pg_wal_replay_pause()")
				return func() { b.mustExec("select pg_wal_replay_resume()") }
			},
			BlockedCause: "replay is paused",
		}
	})
}
