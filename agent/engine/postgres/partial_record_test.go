//go:build linux

package postgres

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// crashInsideRecord crashes a primary when it and its standbys have the beginning of a record, and returns its end.
func (h *host) crashInsideRecord(standbys ...*host) (flushed uint64) {
	// The record overflows wal_buffers, so its first segments are flushed. The rest waits for the WAL writer.
	pid := h.queryValue("select pid from pg_stat_activity where backend_type = 'walwriter'")
	check(h.t, syscall.Kill(parseNumber(h.t, pid), syscall.SIGSTOP))
	h.mustExec("select pg_logical_emit_message(false, 'fill', repeat('x', 3 << 20))")
	flushed = uint64(h.queryLSN("select pg_current_wal_flush_lsn()"))
	for _, standby := range standbys {
		standby.awaitState("all flushed WAL", func(s engine.State) bool { return s.Position.Offset == flushed })
	}
	h.crashServer()
	return flushed
}

// TestFormerPrimaryWithPartialRecord: it has not diverged, but would wait for the rest of the record until its
// primary had written as much.
func TestFormerPrimaryWithPartialRecord(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	const segmentSize = 1 << 20
	flushed := pgwal.LSN(a.crashInsideRecord(b))
	// A recycled segment would end the wait, by its invalid content.
	check(t, os.Remove(a.inst.Path("pg_wal/"+pgwal.SegmentName(2, flushed, segmentSize))))
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") || strings.Contains(steps, "rewind") {
		t.Errorf("rejoined by %q", steps)
	}
	b.mustExec("insert into t values (1)")
	a.awaitRows("1")
}
