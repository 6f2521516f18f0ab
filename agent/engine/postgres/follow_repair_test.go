//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// climbLadder calls Follow as the agent does, until the standby has passed its check or the operator is asked.
func (h *host) climbLadder(primary *host) (clones int, err error) {
	h.t.Helper()
	for end := time.Now().Add(2 * eventTimeout); time.Now().Before(end); time.Sleep(time.Second) {
		var cloned int
		// A server can exit before the engine has seen it recover. That attempt proves no fault of the copy, and so
		// repeats an earlier block. The agent goes on trying.
		wasBlocked := errors.Is(err, supervisor.ErrRepairBlocked)
		cloned, err = h.followCountingClones(1, eventTimeout, primary)
		if clones += cloned; errors.Is(err, engine.ErrNeedsClone) || wasBlocked && errors.Is(err, supervisor.ErrRepairBlocked) {
			return clones, err
		}
		if err == nil && h.awaitCheck().Following {
			return clones, nil
		}
	}
	h.t.Fatalf("%s keeps retrying after %d clones: %v", h.name, clones, err)
	return clones, err
}

// awaitCheck returns the first state in which the standby's check is not pending.
func (h *host) awaitCheck() engine.State {
	h.t.Helper()
	return h.awaitState("is checked", func(s engine.State) bool {
		return !slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == "checks_pending" })
	})
}

// newSilentPair returns a pair whose servers log nothing, with commits released and a database "shop".
func newSilentPair(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = newPair(t, func(c *Config) { c.Settings = map[string]string{"log_destination": ""} })
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create database shop strategy file_copy")
	a.mustExec("insert into t select generate_series(1, 1000)")
	a.mustExec("checkpoint")
	b.awaitRows("1000")
	b.mustExec("checkpoint")
	return a, b
}

// TestDamagedCopyCloned damages a stopped standby. Each kind of damage costs one clone, without the help of a log.
func TestDamagedCopyCloned(t *testing.T) {
	startLongTest(t)
	for name, damage := range map[string]string{
		"pg_control is missing":    "rm global/pg_control",
		"pg_control is garbled":    "echo garbage | dd of=global/pg_control conv=notrunc",
		"the WAL is zeroed":        "for f in pg_wal/0*[0-9A-F]; do dd if=/dev/zero of=$f bs=8k seek=1 count=127 conv=notrunc; done",
		"recovery fails":           "echo garbage > backup_label",
		"no session starts":        "echo garbage | dd of=global/pg_filenode.map conv=notrunc",
		"a catalog is garbled":     "yes | head -c 8192 | dd of=base/$SHOP/2606 conv=notrunc",
		"replay recreates a table": "rm $TABLE",
		"a first page is zeroed":   "dd if=/dev/zero of=$COLD bs=8k count=1 conv=notrunc",
		"replay extends a table":   "truncate -s 8k $TABLE",
		"a table is shortened":     "truncate -s 16k $COLD",
		"pg_xact is zeroed":        "dd if=/dev/zero of=pg_xact/0000 bs=8k count=1 conv=notrunc",
		"pg_multixact is emptied":  "rm pg_multixact/offsets/*",
		"an index is garbled":      "yes | head -c 8192 | dd of=base/$SHOP/2675 conv=notrunc",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newSilentPair(t)
			vars := a.queryValue(`select format('SHOP=%s TABLE=%s COLD=%s; ', oid, pg_relation_filepath('t'),
				pg_relation_filepath('information_schema.sql_features')) from pg_database where datname = 'shop'`)
			a.mustExec("insert into t values (0)") // The next start replays it again.
			b.awaitRows("1001")
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			b.runShell(vars + damage)
			b.restartEngine()
			b.observeState() // The agent needs one to call Follow.
			if clones, err := b.climbLadder(a); clones != 1 || err != nil {
				t.Fatalf("%d clones, and then %v", clones, err)
			}
			b.awaitRows("1001")
			if kept := b.savedDirs(); len(kept) != 1 {
				t.Errorf("kept %v", kept)
			}
		})
	}
}

// TestFailingReplayCloned covers a server that accepts sessions, and then exits at the same record in every run.
func TestFailingReplayCloned(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.runShell("mkdir ../space")
	a.mustExec("create tablespace space location '" + a.cfg.SocketDir + "/space'")
	a.mustExec("drop tablespace space")
	a.runShell("rmdir ../space")
	clones, err := b.climbLadder(a)
	for clones == 0 && err == nil { // Replay may fail only after streaming has begun.
		clones, err = b.climbLadder(a)
	}
	if clones != 1 || err != nil {
		t.Errorf("%d clones, and then %v", clones, err)
	}
}

// TestIntactCopyNotCloned checks that the operator is told a cause that a clone would not remove.
func TestIntactCopyNotCloned(t *testing.T) {
	startLongTest(t)
	for cause, block := range map[string]func(a, b *host) (undo func()){
		"none_such": func(_, b *host) func() {
			b.editConfig().Settings["shared_preload_libraries"] = "none_such"
			return func() { b.editConfig().Settings = nil }
		},
		"Address already in use": func(_, b *host) func() {
			taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", b.cfg.Listen)
			check(b.t, err)
			return func() { check(b.t, taken.Close()) }
		},
		"new tablespace": func(a, b *host) func() {
			a.runShell("mkdir ../space")
			a.mustExec("create tablespace space location '" + a.cfg.SocketDir + "/space'")
			a.runShell("mv ../space ../away") // The hosts share a file system.
			return func() { a.runShell("mv ../away ../space") }
		},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			a, b := newSilentPair(t)
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			undo := block(a, b)
			clones, err := b.climbLadder(a)
			for clones == 0 && err == nil { // Replay may fail only after streaming has begun.
				clones, err = b.climbLadder(a)
			}
			if clones != 0 || !errors.Is(err, supervisor.ErrRepairBlocked) || !strings.Contains(err.Error(), cause) {
				t.Fatalf("%d clones, and then %v", clones, err)
			}
			undo()
			if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
				t.Errorf("rejoined by %q", steps)
			}
		})
	}
}

// TestUnwatchedExitExplained covers a server that exits before the engine has read its postmaster.pid.
func TestUnwatchedExitExplained(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	r := mustRun(t, b)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	r.Asked.Store(false)
	r.BeganRecovery.Store(false)
	a.runShell("mkdir ../space")
	a.mustExec("create tablespace space location '" + a.cfg.SocketDir + "/space'")
	a.runShell("mv ../space ../away")
	f := &follower{Engine: b.Engine, peer: a.asPeer()}
	attempt, err := f.examineFailure(timeoutContext(t, eventTimeout), r, errors.New("it exited"))
	if attempt.CopyAtFault || !strings.Contains(err.Error(), "new tablespace") {
		t.Errorf("%+v: %v", attempt, err)
	}
}

// TestOneCloneForAnIncident removes a file on both hosts, and keeps the standby from asking the primary about it. The
// running standby notices, its clone fails the check too, and the old copy stays. The damaged copy can still be promoted.
func TestOneCloneForAnIncident(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	b.editConfig().Rejoin.KeepDiverged = 0
	a.mustExec("revoke execute on function pg_stat_file(text, boolean) from " + a.cfg.ReplicationUser)
	file := a.queryValue("select pg_relation_filepath('information_schema.sql_parts')")
	check(t, errors.Join(os.Remove(a.inst.Path(file)), os.Remove(b.inst.Path(file))))
	b.awaitNotReady("standby_damaged", "sql_parts")
	for _, want := range []int{1, 0} {
		if clones, err := b.climbLadder(a); clones != want || !errors.Is(err, engine.ErrNeedsClone) {
			t.Fatalf("%d clones, want %d, and then %v", clones, want, err)
		}
		if kept := b.savedDirs(); len(kept) != 1 {
			t.Errorf("kept %v", kept)
		}
		b.restartEngine()
	}
	b.awaitNotReady("standby_damaged", "sql_parts")
	a.crashServer()
	b.awaitPromotable()
	b.becomePrimary(a)
}

// TestCheckSparesIntactCopy checks that neither a lock, a refused login, an invalid database nor a file that the primary
// lacks too counts as damage.
func TestCheckSparesIntactCopy(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	a.mustExec("create database half strategy file_copy")
	a.mustExec("update pg_database set datconnlimit = -2 where datname = 'half'")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	file := a.queryValue("select pg_relation_filepath('information_schema.sql_parts')")
	check(t, errors.Join(os.Remove(a.inst.Path(file)), os.Remove(b.inst.Path(file))))
	b.runShell("sed -i '1i local shop all reject' pg_hba.conf")
	locker := a.newClient()
	locker.mustExec("begin; lock pg_seclabel")
	a.mustExec("checkpoint")
	b.becomeMirror(a)
	eventually(t, "b has replayed the lock", func() error {
		if n := b.queryValue("select count(*) from pg_locks where relation = 'pg_seclabel'::regclass and mode ~ 'Excl'"); n != "1" {
			return errors.New(n)
		}
		return nil
	})
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.becomeMirror(a)
	b.awaitNotReady("standby_unchecked", "lock timeout")
	locker.mustExec("commit")
	if w := b.awaitWarning("standby_unchecked", "shop"); w.NotReady || !b.observeState().Following {
		t.Errorf("a refused login: %+v", w)
	}
}

// TestUncheckedCopy checks that a copy does not pass silently while the check cannot see its damage, and that the damage
// is found once it can.
func TestUncheckedCopy(t *testing.T) {
	startLongTest(t)
	const readFile = " execute on function pg_read_binary_file(text, bigint, bigint, boolean) "
	editRules := func(script string) string {
		return `copy (select where false) to program 'sed -i "` + script + `" pg_hba.conf'; select pg_reload_conf()`
	}
	for _, c := range []struct {
		cause, hide, reveal string // the last two are statements
		notReady            bool
	}{
		{"too many connections", "alter role USER connection limit 0", "alter role USER connection limit -1", true},
		{"pg_hba.conf", editRules("1i host postgres USER all reject"), editRules("1d"), false},
		{"pg_read_binary_file", "revoke" + readFile + "from USER", "grant" + readFile + "to USER", false},
	} {
		t.Run(c.cause, func(t *testing.T) {
			t.Parallel()
			a, b := newSilentPair(t)
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			b.runShell("truncate -s 0 " + a.queryValue("select pg_relation_filepath('information_schema.sql_features')"))
			a.mustExec(strings.ReplaceAll(c.hide, "USER", a.cfg.ReplicationUser))
			b.becomeMirror(a)
			if w := b.awaitWarning("standby_unchecked", "compare with the primary"); w.NotReady != c.notReady {
				t.Errorf("%+v", w)
			}
			a.mustExec(strings.ReplaceAll(c.reveal, "USER", a.cfg.ReplicationUser))
			a.mustExec("create table another ()") // A new file makes the next check due.
			b.awaitNotReady("standby_damaged", "sql_features")
		})
	}
}

// TestUnusableFile checks that a standby is not ready while its server could not open one of its own files.
func TestUnusableFile(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	file := b.inst.Path(a.queryValue("select pg_relation_filepath('information_schema.sql_features')"))
	const promotionFile = "pg_multixact/offsets/0000" // Only the end of recovery opens it.
	check(t, errors.Join(os.Chmod(file, 0o400), os.Chmod(b.inst.Path(promotionFile), 0o400),
		os.WriteFile(b.inst.Path("base/notes.txt"), nil, 0)))
	b.becomeMirror(a)
	b.awaitNotReady("standby_unchecked", "cannot use the file of sql_features")
	check(t, os.Chmod(file, 0o600))
	b.awaitNotReady("standby_unchecked", promotionFile)
	check(t, os.Chmod(b.inst.Path(promotionFile), 0o600))

	for name, path := range map[string]string{"sql_features": file, promotionFile: b.inst.Path(promotionFile)} {
		b.awaitState("passes its check", func(s engine.State) bool {
			return s.Following && !strings.Contains(warningText(s), "checked") && !strings.Contains(warningText(s), "may fail")
		})
		check(t, os.Chmod(path, 0o400))
		a.mustExec(`create table "after ` + name + `" ()`) // A new file makes the next check due.
		b.awaitNotReady("standby_unchecked", name)
		if filesys.Exists(b.inst.StateFile(agentfile.Checked)) {
			t.Errorf("%s: a restarted agent would take the copy for checked", name)
		}
		check(t, os.Chmod(path, 0o600))
	}
}

// TestUnusableFileHidesNoDamage checks that a lost file is found after unusable ones, in their database and in another.
func TestUnusableFileHidesNoDamage(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	pathOf := func(table string) string {
		return a.queryValue("select pg_relation_filepath('information_schema." + table + "')")
	}
	for _, table := range []string{"sql_features", "sql_sizing"} { // The catalog has sql_parts between these.
		path := pathOf(table)
		inTemplate := filepath.Join("base/1", filepath.Base(path)) // template1 is checked first.
		check(t, errors.Join(os.Chmod(b.inst.Path(path), 0o400), os.Chmod(b.inst.Path(inTemplate), 0o400)))
	}
	b.becomeMirror(a)
	b.awaitNotReady("standby_unchecked", "cannot use the file")
	check(t, os.Remove(b.inst.Path(pathOf("sql_parts"))))
	b.awaitNotReady("standby_damaged", "sql_parts")
}

// TestShortFilesSpareCopy checks that a standby passes although its files are shorter than the primary's: one table was
// truncated before its stop, others have grown since, and one ends in pages that the primary has never logged.
func TestShortFilesSpareCopy(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	a.mustExec("create table emptied as select generate_series(1, 5000) n; create table padded as select 1")
	a.mustExec("analyze emptied")
	a.mustExec("checkpoint")
	a.mustExec("delete from emptied")
	a.mustExec("vacuum emptied")
	a.mustExec("update pg_class set reltuples = 5000 where relname = 'emptied'") // as after an interrupted VACUUM
	a.mustExec("checkpoint")
	a.mustExec("insert into t values (0)")
	b.awaitRows("1001")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.runShell("truncate -s +64k " + a.queryValue("select pg_relation_filepath('padded')"))
	a.mustExec("insert into emptied select generate_series(1, 5000); insert into t select generate_series(1, 5000)")
	a.mustExec("checkpoint")
	if clones, err := b.climbLadder(a); clones != 0 || err != nil {
		t.Fatalf("%d clones, and then %v", clones, err)
	}
	if text := warningText(b.observeState()); strings.Contains(text, "check") {
		t.Errorf("warnings: %s", text)
	}
}

// TestSharedDamageSparesCopy checks that a catalog which is garbled on the primary too is reported, and not cloned.
func TestSharedDamageSparesCopy(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	garble := "yes | head -c 8192 >" + a.queryValue("select pg_relation_filepath('pg_seclabel')")
	a.runShell(garble)
	b.runShell(garble)
	if clones, err := b.climbLadder(a); clones != 0 || err != nil {
		t.Fatalf("%d clones, and then %v", clones, err)
	}
	if w := b.awaitWarning("standby_unchecked", "the primary fails in the same way"); w.NotReady {
		t.Errorf("%+v", w)
	}
}

// TestReturningDiskSparesCopy checks that a tablespace's files are not taken for lost while their disk is away, or after.
func TestReturningDiskSparesCopy(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	c := a.newClient()
	c.mustExec("set allow_in_place_tablespaces = on")
	c.mustExec("create tablespace space location ''")
	c.mustExec("create table kept tablespace space as select 1; insert into t values (0)")
	b.awaitRows("1001")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	b.runShell("space=$(echo pg_tblspc/*) && mv $space ../disk && ln -s $(realpath ../disk) $space")
	b.becomeMirror(a)
	b.awaitCheck()
	b.runShell("mv ../disk ../away")
	b.awaitNotReady("standby_unchecked", "")
	b.runShell("mv ../away ../disk")
	b.awaitState("passes its check again", func(s engine.State) bool {
		return s.Following && !strings.Contains(warningText(s), "checked")
	})
}

// TestUnreadableWALFetchedAgain checks that a restart, not a clone, repairs WAL that was damaged before its replay.
func TestUnreadableWALFetchedAgain(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	b.mustExec("select pg_wal_replay_pause()")
	a.mustExec("insert into t select generate_series(1, 50000)")
	end := a.observeState().Position.Offset
	has := b.awaitState("has received all", func(s engine.State) bool { return s.Position.Offset >= end })
	const segment = 1 << 20
	name := pgwal.SegmentName(uint32(has.Position.Timeline), pgwal.LSN(has.Replayed.Offset+2*segment), segment)
	b.runShell(fmt.Sprintf("dd if=/dev/zero of=%s bs=8k seek=5 count=1 conv=notrunc", filepath.Join("pg_wal", name)))
	b.mustExec("select pg_wal_replay_resume()")
	b.awaitState("has stopped streaming", func(s engine.State) bool { return !s.Following })
	if clones, err := b.climbLadder(a); clones != 0 || err != nil {
		t.Fatalf("%d clones, and then %v", clones, err)
	}
	b.awaitRows("51000")
}

// TestRewindImpossible checks that a former primary is cloned if its rewind is refused for good, or would corrupt it.
func TestRewindImpossible(t *testing.T) {
	startLongTest(t)
	for name, prevent := range map[string]func(a, b *host){
		"no login": func(a, b *host) {
			b.mustExec("revoke connect on database postgres from public, " + a.cfg.ReplicationUser)
		},
		"other checksums": func(a, _ *host) {
			check(a.t, a.becomeStandby(timeoutContext(a.t, eventTimeout)))
			toggle := map[string]string{"on": "--disable", "off": "--enable"}[a.queryValue("show data_checksums")]
			check(a.t, a.Stop(timeoutContext(a.t, eventTimeout)))
			_, err := a.inst.Output(a.t.Context(), "pg_checksums", toggle, "--no-sync", "-D", a.cfg.DataDir)
			check(a.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			diverge(t, a, b)
			prevent(a, b)
			if clones, err := a.climbLadder(b); clones != 1 || err != nil {
				t.Fatalf("%d clones, and then %v", clones, err)
			}
			a.awaitRows("2")
		})
	}
}
