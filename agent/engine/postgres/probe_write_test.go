//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
)

func TestProbesAreInvisible(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t, func(c *Config) {
		c.Settings = map[string]string{"wal_level": "logical", "shared_preload_libraries": "pg_stat_statements",
			"log_statement": "all", "autovacuum": "off"}
	})
	a.mustExec("create extension pg_stat_statements")
	a.mustExec("select pg_create_logical_replication_slot('changes', 'test_decoding')")
	const flushedSQL, nextXIDSQL = "select pg_current_wal_flush_lsn()", "select pg_snapshot_xmax(pg_current_snapshot())"
	start, xid := a.queryValue(flushedSQL), a.queryValue(nextXIDSQL)
	r, err := a.currentRun()
	check(t, err)
	for range 3 {
		before := a.queryLSN("select pg_current_wal_insert_lsn()")
		check(t, a.probeCommit(timeoutContext(t, eventTimeout), r))
		if a.queryLSN(flushedSQL) <= before {
			t.Error("the probe returned before its WAL was on disk")
		}
	}
	if checks.HasFailoverSlots(a.inst) && a.queryValue(nextXIDSQL) != xid {
		t.Error("the probes have committed, so pg_upgrade would refuse the slot")
	}
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	a.observeState()

	log, err := os.ReadFile(a.Engine.cfg.LogFile)
	check(t, err)
	for _, unwanted := range []string{"restore point", "wal_writer_delay", "latest_end_lsn"} {
		if strings.Contains(string(log), unwanted) {
			t.Errorf("the server log has %q", unwanted)
		}
	}
	for _, sql := range []string{
		"select string_agg(data, '; ') from pg_logical_slot_peek_changes('changes', null, null)",
		"select max(query) from pg_stat_statements where query ~ 'latest_end_lsn'",
	} {
		if got := a.queryValue(sql); got != "" {
			t.Errorf("%s: %s", sql, got)
		}
	}
	dump := walreport.NewDump()
	check(t, a.inst.StreamTool(t.Context(), dump.Line, "pg_waldump", "--path="+a.inst.Path("pg_wal"), "--timeline=2",
		"--start="+start, "--end="+a.queryValue(flushedSQL)))
	var s walreport.Summary
	if dump.Fill(&s); s.Records == 0 || len(s.Transactions) > 0 {
		t.Errorf("a rewind would report probes as transactions: %+v", s)
	}
}
