//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
)

// TestBinlogExpires checks that a host without a replica of its own deletes expired binlog files. MariaDB 11.4 and
// later keep them by default.
func TestBinlogExpires(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["binlog_expire_logs_seconds"] = "1" })
	awaitPurge := func(h *host) {
		t.Helper()
		h.mustExec("flush binary logs")
		before, err := binlog.Files(h.inst.ReadMeta().Binlog)
		check(t, err)
		h.awaitState("deletes its expired files", func(engine.State) bool {
			h.mustExec("flush local engine logs", "flush binary logs")
			now, err := binlog.Files(h.inst.ReadMeta().Binlog)
			return err == nil && now[0] > before[len(before)-1]
		})
	}
	awaitPurge(b)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	awaitPurge(a)
}
