//go:build linux

package walreport

import (
	"strings"
	"testing"
)

func TestDump(t *testing.T) {
	d := NewDump()
	for line := range strings.Lines(`rmgr: Heap        len (rec/tot):     59/    59, tx:        735, lsn: 0/0152E5A8, prev 0/0152E570, desc: INSERT off 1 flags 0x00, blkref #0: rel 1663/5/16384 blk 0
rmgr: Heap        len (rec/tot):     59/   159, tx:        736, lsn: 0/0152E5A8, prev 0/0152E570, desc: INSERT off 1 flags 0x00, blkref #0: rel 1663/5/16385 blk 0 FPW
rmgr: Standby     len (rec/tot):     50/    50, tx:          0, lsn: 0/0152E5A8, prev 0/0152E570, desc: RUNNING_XACTS nextXid 735
rmgr: Transaction len (rec/tot):     34/    34, tx:        735, lsn: 0/0152E5A8, prev 0/0152E570, desc: COMMIT 2026-11-23 22:12:01.123456 UTC; subxacts: 736; inval msgs: catcache 80
rmgr: Transaction len (rec/tot):     34/    34, tx:        737, lsn: 0/0152E5A8, prev 0/0152E570, desc: ABORT 2026-11-23 22:12:02 UTC
rmgr: Transaction len (rec/tot):     34/    34, tx:        738, lsn: 0/0152E5A8, prev 0/0152E570, desc: PREPARE gid x: 2026-11-23 22:12:02 UTC
rmgr: Transaction len (rec/tot):     34/    34, tx:        739, lsn: 0/0152E5A8, prev 0/0152E570, desc: PREPARE gid y: 2026-11-23 22:12:02 UTC
rmgr: Transaction len (rec/tot):     34/    34, tx:          0, lsn: 0/0152E5A8, prev 0/0152E570, desc: COMMIT_PREPARED 739: 2026-11-23 22:12:03 UTC
rmgr: Heap        len (rec/tot):     59/    59, tx:        740, lsn: 0/0152E5A8, prev 0/0152E570, desc: DELETE off 1
pg_waldump: error: error in WAL record at 0/1: invalid record length`) {
		d.Line(strings.TrimSpace(line))
	}
	var s Summary
	d.Fill(&s)
	if s.Records != 9 || s.Committed != 2 || s.Unfinished != 2 || len(s.Transactions) != 5 || len(s.Relations) != 2 {
		t.Errorf("%+v", s)
	}
	if first := s.Transactions[0]; first != (transaction{735, OutcomeCommitted, "2026-11-23 22:12:01.123456 UTC", 3, 252,
		0}) {
		t.Errorf("with its subtransaction: %+v", first)
	}
}

// TestDumpOfProbes checks that the engine's probe commits do not count as lost, but that a transaction which
// calls the same function and also writes data does.
func TestDumpOfProbes(t *testing.T) {
	d := NewDump()
	for line := range strings.Lines(`rmgr: LogicalMessage len (rec/tot):     69/    69, tx:        735, lsn: 0/0A05A4F0, prev 0/0A05A4C8, desc: MESSAGE transactional, prefix "witness-agent"; payload (5 bytes): 70 72 6F 62 65
rmgr: Transaction len (rec/tot):     34/    34, tx:        735, lsn: 0/0152E5A8, prev 0/0152E570, desc: COMMIT 2026-11-23 22:12:01.123456 UTC
rmgr: LogicalMessage len (rec/tot):     69/    69, tx:        736, lsn: 0/0A05A4F0, prev 0/0A05A4C8, desc: MESSAGE transactional, prefix "witness-agent"; payload (5 bytes): 70 72 6F 62 65
rmgr: Heap        len (rec/tot):     59/    59, tx:        736, lsn: 0/0152E5A8, prev 0/0152E570, desc: INSERT off 1 flags 0x00, blkref #0: rel 1663/5/16384 blk 0
rmgr: Transaction len (rec/tot):     34/    34, tx:        736, lsn: 0/0152E5A8, prev 0/0152E570, desc: COMMIT 2026-11-23 22:12:01.123456 UTC
rmgr: LogicalMessage len (rec/tot):     69/    69, tx:        737, lsn: 0/0A05A4F0, prev 0/0A05A4C8, desc: MESSAGE transactional, prefix "witness-agent"; payload (5 bytes): 70 72 6F 62 65`) {
		d.Line(strings.TrimSpace(line))
	}
	var s Summary
	d.Fill(&s)
	if s.Records != 6 || s.Committed != 1 || s.Unfinished != 0 || len(s.Transactions) != 1 ||
		s.Transactions[0].XID != 736 {
		t.Errorf("%+v", s)
	}
}
