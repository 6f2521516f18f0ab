//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// TestWaitingSessions lists the commits that wait behind another one, whatever their statement, and no reader.
func TestWaitingSessions(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user w identified by 'w'", "create user w@localhost identified by 'w'",
		"grant all on shop.* to w, w@localhost", "create table shop.dropped (n int)")
	b.mustExec("stop slave io_thread")
	start := func(statements ...string) {
		c := a.openClient("w")
		go func() { _ = c.ExecAll(t.Context(), statements...) }()
	}
	start("select sleep(60)")
	start("insert into shop.t values (1, 'leader')")
	a.awaitState("the leader waits", func(s engine.State) bool { return len(s.Mirror.Waiting) == 1 })
	followers := [][]string{
		{"insert into shop.t values (2, 'alone')"},
		{"begin", "insert into shop.t values (3, 'explicit')", "commit"},
		{"begin", "insert into shop.t values (4, 'implicit')", "begin"},
		{"create table shop.created (n int)"},
		{"drop table shop.dropped"},
	}
	for _, statements := range followers {
		start(statements...)
	}
	a.awaitState("all wait", func(s engine.State) bool { return len(s.Mirror.Waiting) == 1+len(followers) })
	a.mustExec("kill query " + a.findSession(sqlconn.Row.WaitsForMirror))
	a.awaitState("reports the canceled wait", func(s engine.State) bool {
		return s.Mirror.CanceledWaits && s.Mirror.CanceledOffset > s.Mirror.Confirmed.Offset
	})
	b.mustExec("start slave io_thread")
	a.awaitState("the mirror has all", func(s engine.State) bool {
		return len(s.Mirror.Waiting) == 0 && !s.Mirror.CanceledWaits
	})
}
