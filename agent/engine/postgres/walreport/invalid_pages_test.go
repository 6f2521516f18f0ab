//go:build linux

package walreport

import (
	"testing"
)

func TestForgetGone(t *testing.T) {
	missed := MissedRelations([]string{
		"2026-01-01 00:00:00 UTC [7] WARNING:  page 7 of relation base/5/16390 is uninitialized",
		"2026-01-01 00:00:00 UTC [7] WARNING:  page 1 of relation base/5/16391_vm does not exist",
		"2026-01-01 00:00:00 UTC [7] WARNING:  page 1 of relation base/6/16392 does not exist",
		"2026-01-01 00:00:00 UTC [7] WARNING:  page 1 of relation base/7/16393 does not exist",
		"2026-01-01 00:00:00 UTC [7] WARNING:  page 1 of relation pg_tblspc/9/PG_15_202209061/5/16395_fsm does not exist",
		"2026-01-01 00:00:00 UTC [7] PANIC:  WAL contains references to invalid pages",
	})
	const head = "rmgr: Any  len (rec/tot): 42/ 42, tx: 0, lsn: 0/BEA2F0, prev 0/BEA2B0, desc: "
	for _, reported := range []string{
		"COMMIT 2026-01-01 00:00:00.0 UTC; rels: base/5/1 base/5/16390; inval msgs: catcache 55",
		"TRUNCATE base/5/16391 to 0 blocks flags 7", "DROP dir 1663/6", "TRUNCATE base/7/16393 to 2 blocks flags 7",
		"CREATE base/7/16394",
		"COMMIT 2026-01-01 00:00:00.0 UTC; rels: pg_tblspc/9/PG_15_202209061/5/16395",
	} {
		ForgetGone(missed, head+reported)
	}
	if len(missed) != 1 || missed["base/7/16393"] != 1 {
		t.Errorf("remaining: %v", missed)
	}
}
