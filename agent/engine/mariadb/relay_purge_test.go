//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	useOtherDomain = "set session gtid_domain_id = 7"
	useSmallFiles  = "set global max_relay_log_size = 4096"
	createItems    = "create table shop.item (n int primary key, body text)"
	insertItems    = "insert into shop.item select seq, repeat(sha2(seq, 512), 8) from shop." // 1 kB a row
)

// TestOvertakenTransaction checks that a transaction survives the crash of both servers although it spans relay log
// files, waits for a lock on the mirror, and is followed by transactions of another domain.
func TestOvertakenTransaction(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(b *host){
		"the agent has not polled yet": func(b *host) { b.mustExec(useSmallFiles) },
		"purging was turned on by hand": func(b *host) {
			b.mustExec(useSmallFiles, "set global relay_log_purge = on")
			b.awaitPurging("0")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			prepare(b)
			blockOtherDomain(a, b)
			a.mustExec("flush binary logs")
			stop := b.startPolling()
			for range 2 * maxPurgeAttempts { // Domain 0 goes on, and the agent looks for applied files.
				a.mustExec("insert into shop.t select max(n) + 1, 'later' from shop.t")
				time.Sleep(relayPurgeInterval)
			}
			stop()
			want := a.checksum("shop.item, shop.t")
			a.crash()
			b.crash()
			b.becomePrimary(a)
			if got := b.checksum("shop.item, shop.t"); got != want {
				t.Errorf("the promoted mirror has %s, the primary had %s", got, want)
			}
		})
	}
}

// TestPurgedByServer: a mirror whose server has purged by itself is not promoted after a crash, unless its agent has
// since seen that everything was applied.
func TestPurgedByServer(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec(useSmallFiles, "set global relay_log_purge = on")
	blockOtherDomain(a, b)
	b.crash()
	if got := b.mustObserve(); got.Promotable || !strings.Contains(got.NotPromotable, errPurgedUnproved.Error()) {
		t.Errorf("%+v", got)
	}
	if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, errPurgedUnproved) {
		t.Fatalf("promotion: %v", err)
	}
	a.mustRelease()
	if b.mustRepair(a) {
		t.Error("cloned")
	}
	a.holdFor(b)

	b.mustExec("set global relay_log_purge = on", "flush local relay logs", "flush local relay logs")
	b.awaitPurgedByServer()
	rows := 1
	b.awaitState("proves the purged files applied", func(engine.State) bool {
		rows++
		a.mustExec(fmt.Sprintf("insert into shop.t values (%d, 'later')", rows))
		return !hasPurgedUnproved(b.inst.ReadMeta())
	})
	want := a.checksum("shop.item, shop.t")
	a.crash()
	b.crash()
	b.becomePrimary(a)
	if got := b.checksum("shop.item, shop.t"); got != want {
		t.Errorf("the promoted mirror has %s, the primary had %s", got, want)
	}
}

func (h *host) awaitPurgedByServer() {
	h.t.Helper()
	eventually(h.t, "the server purges", func() error {
		if !hasPurgedUnproved(h.inst.ReadMeta()) {
			return errors.New("no unproved file is gone")
		}
		return nil
	})
}

// TestSplitDDL checks that DDL survives an interruption although its GTID event ends a relay log file, which makes a
// serial applier record the GTID first.
func TestSplitDDL(t *testing.T) {
	t.Parallel()
	killApplier := func(b *host) {
		b.mustExec("kill " + b.findSession(func(r sqlconn.Row) bool { return r["command"] == "Slave_SQL" }))
	}
	for name, interrupt := range map[string]func(a, b *host){
		"both crash": func(a, b *host) {
			a.crash()
			b.crash()
			b.becomePrimary(a)
		},
		"power loss": func(a, b *host) {
			b.mustExec("flush local engine logs")
			b.crash()
			check(b.t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Boot = "another" }))
			a.mustRelease()
			b.becomeMirror(a)
		},
		"power loss without a relay log": func(a, b *host) {
			killApplier(b)
			b.mustExec("stop slave", "reset slave all", "flush local engine logs")
			b.losePower()
			a.mustRelease()
			b.becomeMirror(a)
		},
		"the relay log is gone": func(a, b *host) {
			killApplier(b)
			b.mustExec("stop slave", "reset slave all")
			a.mustRelease()
			b.becomeMirror(a)
		},
		"its GTID event is purged": func(a, b *host) {
			killApplier(b)
			b.mustExec("stop slave")
			files, err := binlog.Files(b.inst.ReadMeta().Relay)
			check(b.t, err)
			for _, name := range files[:len(files)-1] {
				check(b.t, os.Remove(name))
			}
			if err := b.finishReplication(timeoutContext(b.t, eventTimeout)); !errors.Is(err, errPurgedUnproved) {
				b.t.Fatalf("the statement counts as executed: %v", err)
			}
			a.mustRelease()
			b.becomeMirror(a)
		},
		"the applier ends as it is stopped": func(_, b *host) {
			killApplier(b)
			files, err := binlog.Files(b.inst.ReadMeta().Relay)
			check(b.t, err)
			first, err := os.OpenFile(files[0], os.O_WRONLY, 0)
			check(b.t, err)
			defer first.Close()
			for _, magic := range []string{"torn", "\xfebin"} { // An unreadable relay log, and the intact one.
				_, err := first.WriteAt([]byte(magic), 0)
				check(b.t, err)
				if err := b.stopApplier(timeoutContext(b.t, eventTimeout)); !errors.Is(err, errNotApplying) {
					b.t.Fatalf("with a log that begins with %q, the statement counts as executed: %v", magic, err)
				}
			}
			b.mustExec("kill " + b.queryValue(`select id from information_schema.processlist where db = 'shop'`))
			check(b.t, b.finishReplication(timeoutContext(b.t, eventTimeout)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := blockSplitDDL(t)
			interrupt(a, b)
			b.mustExec("select z from shop.t")
		})
	}
}

// blockSplitDDL returns a pair whose mirror has recorded the GTID of an ALTER that waits for a lock.
func blockSplitDDL(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = newPair(t, func(c *Config) { c.Settings["slave_parallel_mode"] = "none" })
	awaitSameRows(t, a, b)
	b.mustExec(useSmallFiles, "flush local relay logs")
	pad := func(bytes int) (fileSize int) {
		a.mustExec("create database /*" + strings.Repeat("x", bytes) + "*/ if not exists shop")
		files, err := filepath.Glob(b.cfg.DataDir + "/witness-relay.0*")
		check(t, err)
		info, err := os.Stat(files[len(files)-1])
		check(t, err)
		return int(info.Size())
	}
	first, second := pad(0), pad(0)
	pad(4080 - second - (second - first))
	b.awaitState("the padding is applied", func(engine.State) bool {
		return b.queryValue("select @@gtid_slave_pos") == a.queryValue("select @@gtid_binlog_pos")
	})
	check(t, b.openClient("").ExecAll(t.Context(), "use shop", "begin", "select * from t"))
	a.mustExec("alter table shop.t add z int")
	b.awaitState("the applier is blocked", func(engine.State) bool {
		return b.queryValue(`select count(*) from information_schema.processlist
			where state = 'Waiting for table metadata lock' and info like 'alter%'`) != "0"
	})
	return a, b
}

// TestLostRelayLogIsSaved: the former primary keeps an acknowledged commit that the mirror has lost from its relay log.
func TestLostRelayLogIsSaved(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b)
	b.mustExec("stop slave sql_thread")
	a.mustExec(useOtherDomain, "insert into shop.t values (1, 'acknowledged')")
	a.crash()
	b.mustExec("stop slave", "reset slave all")
	b.becomePrimary(a)
	b.mustRelease()
	var reported engine.Divergence
	peer := b.asPeer()
	peer.OnDiverged = func(d engine.Divergence) { reported = d }
	a.followWith(b, peer)
	check(t, a.pruneSavedDirs())
	if saved := readSavedDir(reported.SavedIn); saved.Rows["shop.t"] != 1 || !saved.onlyCopy() {
		t.Errorf("reported %+v, saved %+v", reported, saved)
	}
}

// awaitPurging polls the host until relay_log_purge has a value. On a busy machine, a poll may give up before that.
func (h *host) awaitPurging(want string) {
	h.t.Helper()
	h.awaitState("relay_log_purge is "+want, func(engine.State) bool {
		return h.queryValue("select @@global.relay_log_purge") == want
	})
}

// awaitPurgeRoundEnd returns when no round of the purge runs. Only a poll starts another.
func (h *host) awaitPurgeRoundEnd() {
	h.t.Helper()
	// Without a StaleTimeout, every running round is stale.
	noRound := background.Check[purgeResult]{
		Subject: h.lastRun().ID, Start: func(context.Context, func(context.Context)) bool { return false },
	}
	eventually(h.t, "the round of the purge ends", func() error {
		if _, status := h.relay.rounds.Latest(h.t.Context(), noRound); status == background.Stale {
			return errors.New("it still runs")
		}
		return nil
	})
}

// blockOtherDomain commits a transaction of 1 MB whose last row is locked on the mirror b, and then more in domain 0.
// It returns when the mirror has applied all that it can.
func blockOtherDomain(a, b *host) {
	t := a.t
	t.Helper()
	a.mustExec(createItems, "insert into shop.t values (1, 'before')")
	awaitSameRows(t, a, b)
	b.mustExec("set global slave_parallel_max_queued = 16777216") // A full queue would block both domains.
	locker := b.openClient("")
	check(t, locker.ExecAll(timeoutContext(t, eventTimeout), "begin", "select n from shop.t where n = 1 for update"))
	a.mustExec(useOtherDomain, "begin", insertItems+"seq_1_to_1000", "update shop.t set who = 'after' where n = 1",
		"commit")
	eventually(t, "the applier is blocked", func() error {
		if b.queryValue(`select variable_value from information_schema.global_status
			where variable_name = 'Innodb_row_lock_current_waits'`) == "0" {
			return errors.New("nothing waits for a row lock")
		}
		return nil
	})
	// The first overtakes, and the second makes the applier move on to another file, which is when it purges.
	for _, rows := range []string{"seq_2001_to_2020", "seq_3001_to_3020"} {
		a.mustExec(insertItems + rows)
		eventually(t, "domain 0 overtakes", func() error {
			if b.queryValue("select count(*) from shop.item join shop."+rows+" on n = seq") == "0" {
				return errors.New("the rows are missing")
			}
			return nil
		})
	}
}

// TestRelayLogIsPurged checks that the relay log shrinks again, whether the mirror keeps up or not.
func TestRelayLogIsPurged(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	index, rows := b.queryValue("select @@global.relay_log_index"), 0
	commit := func() {
		rows++
		a.mustExec(fmt.Sprintf("insert into shop.t values (%d, 'a')", rows))
	}
	// awaitPurge commits and polls until the closed files are gone or empty. It returns those that the index lists then.
	awaitPurge := func(statements ...string) []string {
		t.Helper()
		b.awaitPurgeRoundEnd() // The server would purge the files that are closed during the agent's rotation.
		b.mustExec("flush local relay logs", "flush local relay logs")
		before, err := b.inst.RelayFiles(index)
		check(t, err)
		lastClosed := before[len(before)-2]
		b.awaitState("purges its relay log", func(s engine.State) bool {
			commit()
			b.mustExec(statements...)
			return !filesys.Exists(lastClosed) || binlog.IsEmptied(lastClosed)
		})
		if kept := b.inst.ReadMeta().RelayKept; kept <= binlog.FileNumber(lastClosed) {
			t.Errorf("%s is purged, but the agent has only recorded files below %d as applied", lastClosed, kept)
		}
		after, err := b.inst.RelayFiles(index)
		check(t, err)
		return after
	}
	// The newest file is never the same twice, so the server cannot be left to purge.
	if listed := awaitPurge("flush local relay logs"); !binlog.IsEmptied(listed[0]) {
		t.Errorf("the server has purged files that the agent had not proved applied: it lists %v", listed)
	}
	eventually(t, "the server's index is purged", func() error {
		if listed := awaitPurge(); binlog.IsEmptied(listed[0]) {
			return fmt.Errorf("it lists %v", listed)
		}
		return nil
	})
	b.awaitPurging("0")
	b.awaitState("proves the file that its rotation closed, if that is gone too", func(engine.State) bool {
		commit()
		return !hasPurgedUnproved(b.inst.ReadMeta())
	})
	if got := b.queryValue(`select time < 2 from information_schema.processlist
		where id = is_used_lock('witness_agent.relay_watchdog')`); got != "1" {
		t.Errorf("the watchdog is missing, or looks like a long query: %q", got)
	}
	watchdog := sqlconn.Row{"id": b.queryValue("select is_used_lock('witness_agent.relay_watchdog')")}
	if !b.isAgent(b.lastRun(), watchdog) {
		t.Error("the watchdog counts as a client, and so as the cause of a blocked applier")
	}

	// A promotion must find the pending transactions although the index lists emptied files.
	awaitPurge("flush local relay logs")
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t values (0, 'pending')")
	want := a.checksum("shop.t")
	a.crash()
	b.crash()
	files, err := binlog.Files(b.inst.ReadMeta().Relay)
	check(t, err)
	if _, err := binlog.FindReceived(files, nil); err != nil { // A rejoin would report commits that may be lost.
		t.Errorf("emptied files count as damage: %v", err)
	}
	b.becomePrimary(a)
	if got := b.checksum("shop.t"); got != want {
		t.Errorf("the promoted mirror has %s, the primary had %s", got, want)
	}
	b.awaitPurging("1")
}

// TestPurgingWithoutAgent checks that a mirror purges by itself while its agent is gone or hangs, and at its space limit.
func TestPurgingWithoutAgent(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["relay_log_space_limit"] = "1800K" })
	for name, leave := range map[string]func(){
		"hangs": func() {},
		"exits": func() { check(t, b.Engine.Close()); b.openEngine() },
	} {
		const findWatchdog = "select is_used_lock('witness_agent.relay_watchdog')"
		killer := b.openClient("")
		eventually(t, "no watchdog runs", func() error { // The first has the full timeout, and the second ends by itself.
			if id := b.queryValue(findWatchdog); id != "" {
				return errors.Join(errors.New("session "+id+" does"), killer.ExecAll(t.Context(), "kill "+id))
			}
			return nil
		})
		check(t, b.suspendPurging(t.Context(), b.lastRun(), sqlconn.RelaySettings{}, time.Second))
		eventually(t, "the watchdog runs", func() error { return atLeast(len(b.queryValue(findWatchdog)), 1) })
		leave()
		eventually(t, "purging resumes when the agent "+name, func() error {
			return atLeast(strings.Count(b.queryValue("select @@global.relay_log_purge"), "1"), 1)
		})
	}
	b.awaitPurging("0")
	a.mustExec(createItems, insertItems+"seq_1_to_1000")
	b.awaitPurging("1")
}

// TestSyncIfChanged checks which state of a file counts as synced.
func TestSyncIfChanged(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "relay")
	var synced binlog.RelayFile
	for _, text := range []string{"a", "ab"} {
		check(t, os.WriteFile(name, []byte(text), 0o600))
		var err error
		if synced, err = syncIfChanged(name, synced); err != nil || synced.Size != int64(len(text)) {
			t.Errorf("with %q: synced %+v, %v", text, synced, err)
		}
	}
	check(t, errors.Join(os.Remove(name), unix.Mkfifo(name, 0o600))) // It cannot be synced.
	if now, err := syncIfChanged(name, synced); err == nil || now != synced {
		t.Errorf("a failed sync: got %+v, %v, want %+v and an error", now, err, synced)
	}
}
