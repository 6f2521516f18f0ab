//go:build linux

package postgres

import "testing"

// TestLossBehindCatalogChange checks that an emptied table is found although its catalog entry, or that of its database,
// is newer than the standby's last checkpoint.
func TestLossBehindCatalogChange(t *testing.T) {
	startLongTest(t)
	for name, change := range map[string]string{
		"database": "grant temporary on database postgres to pg_monitor",
		"table":    "grant select on information_schema.sql_features to pg_monitor",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newSilentPair(t)
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			b.runShell("truncate -s 0 " + a.queryValue("select pg_relation_filepath('information_schema.sql_features')"))
			a.mustExec(change)
			if clones, err := b.climbLadder(a); clones != 1 || err != nil {
				t.Errorf("%d clones, and then %v", clones, err)
			}
		})
	}
}

// TestReplayedCopySparesCopy checks that a standby passes although it stopped in the middle of copying a database, whose
// pages are older than its last checkpoint.
func TestReplayedCopySparesCopy(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustExec("create database copied strategy file_copy")
	b.runShell("mkdir base/" + a.queryValue("select oid from pg_database where datname = 'copied'"))
	if clones, err := b.climbLadder(a); clones != 0 || err != nil {
		t.Errorf("%d clones, and then %v", clones, err)
	}
}
