//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// TestBinlogFilterRemedy: the command restarts the server that has the filter, and needs no switchover.
func TestBinlogFilterRemedy(t *testing.T) {
	t.Parallel()
	e := &Engine{}
	e.cfg.Socket = "/run/my db/sock"
	e.Compare(engine.Partner{Pair: "sales", Self: "b", Host: "a"})
	w := e.newBinlogFilterWarning("binlog_ignore_db = shop", false)
	if w.Command != "mariadb-admin --socket='/run/my db/sock' shutdown" || w.CommandHost != "b" {
		t.Errorf("on a standby: %+v", w)
	}
	w = e.newBinlogFilterWarning("binlog_ignore_db = shop", true)
	if w.Command != "witnessctl pair restart sales --interrupt" || w.CommandHost != "" {
		t.Errorf("on the primary: %+v", w)
	}
}

// TestFilterOfRestartedPrimary: a mirror asks for its primary's filters again, also without a rejoin.
func TestFilterOfRestartedPrimary(t *testing.T) {
	t.Parallel()
	_, b := newPair(t)
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.SourceFilter = "binlog_ignore_db = shop" }))
	b.mustObserve()
	b.notices.sourceFilter.Expire()
	b.notReady("replication_filter", "let it be cloned")
}
