//go:build linux

package mariadb

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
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
	for name, prepare := range map[string]func(a, b *host){
		"small files when replication starts": func(a, b *host) {
			b.mustExec("stop slave", useSmallFiles)
			b.becomeMirror(a)
			a.holdFor(b)
		},
		"small files on a running mirror": func(_, b *host) {
			b.mustExec(useSmallFiles)
			b.awaitPurgingOff()
		},
		"rotations that the agent does not see": func(a, b *host) {
			a.mustExec(useOtherDomain, "insert into shop.t values (2, 'other domain')")
			awaitSameRows(a.t, a, b)
			b.awaitPurgingOff()
			b.mustExec(useSmallFiles)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			prepare(a, b)
			blockOtherDomain(a, b)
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
		"the applier ends as it is stopped": func(_, b *host) {
			killApplier(b)
			if err := b.stopApplier(timeoutContext(b.t, eventTimeout)); !errors.Is(err, errNotApplying) {
				b.t.Fatalf("the statement counts as executed: %v", err)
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

// awaitPurgingOff polls the mirror until it keeps its relay log. On a busy machine, a poll may give up before that.
func (h *host) awaitPurgingOff() {
	h.t.Helper()
	h.awaitState("it stops purging", func(engine.State) bool {
		return h.queryValue("select @@global.relay_log_purge") == "0"
	})
}

// blockOtherDomain commits a transaction of 1 MB whose last row is locked on the mirror b, and then more in domain 0.
// It returns when the mirror has applied all that it can.
func blockOtherDomain(a, b *host) (unlock func()) {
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
		if b.queryValue("select @@global.slave_parallel_mode") == "none" {
			continue
		}
		eventually(t, "domain 0 overtakes", func() error {
			if b.queryValue("select count(*) from shop.item join shop."+rows+" on n = seq") == "0" {
				return errors.New("the rows are missing")
			}
			return nil
		})
	}
	return locker.Close
}

// TestKeptRelayLogIsBounded checks that the server purges again once the kept relay log is large and applied.
func TestKeptRelayLogIsBounded(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["relay_log_space_limit"] = "1800K" })
	expect := func(want string) {
		t.Helper()
		b.awaitState("it follows", func(s engine.State) bool { return s.Following })
		if got := b.queryValue(`select concat(@@global.slave_parallel_mode,
			if(@@global.relay_log_purge, ' purges', ' keeps'))`); got != want {
			t.Fatalf("the applier: got %q, want %q", got, want)
		}
	}
	expect("conservative purges")

	unlock := blockOtherDomain(a, b)
	for range 3 { // Restarting replication would make commits wait for the lock.
		expect("conservative keeps")
	}

	unlock()
	b.awaitState("it asks for Follow", func(s engine.State) bool { return s.Promotable && !s.Following })
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	expect("none purges")
	awaitSameRows(t, a, b)
}

func TestPurgeRisk(t *testing.T) {
	t.Parallel()
	usual := sqlconn.RelaySettings{Parallel: true, FileSize: 1 << 30, BinlogFileSize: 1 << 30}
	for name, c := range map[string]struct {
		settings        sqlconn.RelaySettings
		source, applied string
		want            bool
	}{
		"one domain":            {usual, "0-2-9", "0-1-5", false},
		"idle in this term":     {usual, "0-2-9,7-1-3", "0-2-8,7-1-3", false},
		"unapplied":             {usual, "0-2-9,7-1-3", "0-2-8,7-1-2", true},
		"used in this term":     {usual, "0-2-9,7-2-3", "0-2-9,7-2-3", true},
		"serial":                {sqlconn.RelaySettings{FileSize: 4096}, "0-2-9,7-2-3", "", false},
		"smaller than a binlog": {sqlconn.RelaySettings{Parallel: true, FileSize: 1e8, BinlogFileSize: 1e9}, "", "", true},
		"both are small":        {sqlconn.RelaySettings{Parallel: true, FileSize: 1e6, BinlogFileSize: 1e6}, "", "", true},
	} {
		source, errSource := binlog.ParsePosition(c.source)
		applied, errApplied := binlog.ParsePosition(c.applied)
		check(t, errors.Join(errSource, errApplied))
		if why := purgeRisk(c.settings, source, applied); (why != "") != c.want {
			t.Errorf("%s: got %q, want a risk: %v", name, why, c.want)
		}
	}
}
