//go:build linux

package postgres

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// TestPromoteBehindCatalogLock loses a primary that holds a lock on a catalog, which the standby has replayed. A
// reader on the standby holds up the rest of the WAL.
func TestPromoteBehindCatalogLock(t *testing.T) {
	startLongTest(t)
	for _, catalog := range []string{"pg_authid", "pg_class", "pg_operator"} {
		t.Run(catalog, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"max_standby_streaming_delay": "-1"} })
			a.mustExec("insert into t values (1)")
			peer, holder, writer := a.asPeer(), a.newClient(), a.newClient()
			peer.UsedTimeline, peer.Mark = 4, a.observeState().History.End()
			b.awaitRows("1")
			b.newClient().mustExec("begin; select from t")
			writer.mustExec("select pg_switch_wal()") // Its caches must be filled before the lock.
			holder.mustExec("begin; lock table " + catalog + ", t")
			writer.mustExec("select pg_switch_wal()")
			b.awaitState("is locked, but promotable", func(s engine.State) bool {
				b.observeConn.Disconnect(t.Context())
				return s.Refused == sqlconn.ErrLocked.Error() && s.Promotable
			})
			a.crashServer()

			ahead := peer
			ahead.Mark.Offset += 1 << 30
			err := b.Promote(timeoutContext(t, eventTimeout), ahead)
			if err == nil || !strings.Contains(err.Error(), "which its WAL does not contain") {
				t.Fatalf("a standby that lacks the mark: %v", err)
			}
			check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
			if s := b.observeState(); s.Commits != engine.CommitsHeld || s.Position.Timeline != 5 {
				t.Errorf("want held commits on timeline 5: %+v", s)
			}
			b.awaitRows("1")
		})
	}
}
