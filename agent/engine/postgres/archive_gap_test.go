//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// withStrictArchive gives the hosts a shared archive that never overwrites, as in PostgreSQL's manual, and no
// restore_command. A host's archiver fails while the file "down" is beside its data directory.
func withStrictArchive(t *testing.T, slotLimit string) func(*Config) {
	return func(c *Config) {
		check(t, postgrestest.OwnDir(filepath.Join(c.DataDir, "../../archive"), postgrestest.OSUser()))
		c.Settings = map[string]string{
			"archive_mode": "on", "wal_keep_size": "0", "max_slot_wal_keep_size": slotLimit,
			"archive_command": "test ! -e ../down && test ! -f ../../archive/%f && cp %p ../../archive/%f",
		}
	}
}

// completeSegment returns the name of a segment that now awaits archiving.
func (h *host) completeSegment() string {
	h.t.Helper()
	h.mustExec("insert into t values (1)")
	return h.queryValue("select pg_walfile_name(pg_switch_wal())")
}

// maintainArchive runs one round of the archive's upkeep.
func (h *host) maintainArchive() []engine.Warning {
	h.t.Helper()
	r := mustRun(h.t, h)
	return h.watchArchive(h.t.Context(), r, h.warningConn.Bind(r))
}

// recycleWAL lets the standby remove every segment that nothing retains.
func (h *host) recycleWAL(primary *host) {
	h.t.Helper()
	primary.mustExec("checkpoint")
	primary.mustExec("insert into t values (1)")
	h.awaitRows(primary.countRows())
	h.maintainArchive()
	h.mustExec("checkpoint")
}

// awaitArchive observes the host until every named segment is archived, and marked so.
func (h *host) awaitArchive(names ...string) {
	h.t.Helper()
	for _, name := range names {
		h.awaitState("has archived "+name, func(engine.State) bool {
			isSettled := filesys.Exists(h.inst.Path("pg_wal/archive_status/"+name+".done")) ||
				!filesys.Exists(h.inst.Path("pg_wal/"+name))
			return isSettled && filesys.Exists(h.inst.Path("../../archive/"+name))
		})
	}
}

// TestFailoverLeavesNoArchiveGap loses a primary whose archiver is behind, and has archived three more segments than the
// mirror knows.
func TestFailoverLeavesNoArchiveGap(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, withStrictArchive(t, "1GB"))
	old := a.completeSegment()
	a.completeSegment()
	a.completeSegment()
	a.allArchived()
	a.runShell("touch ../down")
	duplicate, between, lastDuplicate := a.completeSegment(), a.completeSegment(), a.completeSegment()
	first, second := a.completeSegment(), a.completeSegment()
	b.recycleWAL(a)
	if filesys.Exists(b.inst.Path("pg_wal/"+old)) || !filesys.Exists(b.inst.Path("pg_wal/"+duplicate)) {
		t.Fatalf("the mirror must have removed %s and kept %s", old, duplicate)
	}
	a.runShell("cd pg_wal && cp " + duplicate + " " + between + " " + lastDuplicate + " ../../../archive/")
	takeOver(t, a, b)
	b.maintainArchive()
	b.mustExec("checkpoint")

	b.awaitArchive(second, first, lastDuplicate, duplicate)
	b.awaitArchive(b.completeSegment())
	w := b.awaitWarning("archive_gap", "skipped "+duplicate+" to "+lastDuplicate+" ")
	if w.Severity != engine.SeverityNotice {
		t.Errorf("%+v", w)
	}
	if n := b.queryValue("select count(*) from pg_replication_slots where slot_name = '" + slots.Unarchived + "'"); n != "0" {
		t.Error("the new primary has kept its slot")
	}
	runRemedy(t, w)
	b.awaitWarnings("archive_gap", 0)
}

// TestArchiveGapIsReported: the mirror keeps no more than its limit, and the warning ends when the former primary has
// archived the rest.
func TestArchiveGapIsReported(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, withStrictArchive(t, "4MB"))
	a.completeSegment()
	a.allArchived()
	a.runShell("touch ../down")
	first := a.completeSegment()
	for range 7 {
		a.completeSegment()
		b.recycleWAL(a)
	}
	takeOver(t, a, b)
	found := withCode(b.maintainArchive(), "archive_gap")
	if len(found) != 1 || !strings.Contains(found[0].Text, "may lack "+first+" to ") ||
		found[0].Severity != engine.SeverityWarning {
		t.Fatalf("got %+v, want a gap from %s on", found, first)
	}

	a.runShell("rm ../down")
	a.rejoin(b)
	b.learnPushed(a)
	b.awaitWarnings("archive_gap", 0)
	b.awaitArchive(first)
}

// learnPushed passes on the former primary's description, as the agents do.
func (h *host) learnPushed(former *host) {
	h.t.Helper()
	former.awaitState("describes what it has archived", func(engine.State) bool {
		return strings.Contains(string(former.Description()), `"pushed"`)
	})
	h.Compare(engine.Partner{Self: h.name, Host: former.name, Description: former.Description()})
}

// TestSwitchoverArchivesNoDuplicate: a failed attempt would raise the alerts that users have on pg_stat_archiver.
func TestSwitchoverArchivesNoDuplicate(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, withStrictArchive(t, "1GB"))
	b.maintainArchive()
	last := a.completeSegment()
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	b.maintainArchive()
	if filesys.Exists(b.inst.Path("pg_wal/archive_status/" + last + ".done")) {
		t.Fatalf("%s counts as archived before the former primary has said so", last)
	}
	a.rejoin(b)
	b.learnPushed(a)
	b.awaitArchive(last, b.completeSegment())
	if failed := b.queryValue("select failed_count from pg_stat_archiver"); failed != "0" {
		t.Errorf("archiving has failed %s times", failed)
	}
}

// TestDuplicateDoesNotBlockArchiver queues an archived segment again, as a checkpoint does after a rewind.
func TestDuplicateDoesNotBlockArchiver(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, withStrictArchive(t, "1GB"), func(c *Config) { c.Settings["wal_keep_size"] = "64MB" })
	duplicate, unmarked := a.completeSegment(), a.completeSegment()
	a.allArchived()
	b.awaitRows(a.countRows())
	status := b.inst.Path("pg_wal/archive_status") + "/"
	b.recycleWAL(a)
	check(t, os.Remove(status+unmarked+".done"))
	b.maintainArchive()
	if !filesys.Exists(status + unmarked + ".done") {
		t.Errorf("the standby has not marked %s as archived", unmarked)
	}

	takeOver(t, a, b)
	check(t, os.Rename(status+duplicate+".done", status+duplicate+".ready"))
	b.awaitArchive(b.completeSegment())
	if queued, err := archive.ListReady(b.inst); err != nil || len(queued) > 0 {
		t.Errorf("still queued: %v, %v", queued, err)
	}
}
