//go:build linux

package postgres

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const insertSQL = "insert into t values (1)"

// TestReplicaExchangeAndRemoval swaps mirror and replica without a restart, and then removes the replica.
func TestReplicaExchangeAndRemoval(t *testing.T) {
	t.Parallel()
	g, a, b, c := newGroup(t)
	if s := c.observeState(); !s.Async || s.MaxReplicas != 4 || b.observeState().Async {
		t.Errorf("the replica reports %+v", s)
	}
	const receiverSQL = "select pid from pg_stat_wal_receiver"
	session, receivers := a.newClient(), b.queryValue(receiverSQL)+c.queryValue(receiverSQL)
	thaw := c.freezeReceiver()
	g.exchange(c)
	session.mustExec(insertSQL)
	thaw()
	g.follow(b, "nothing")
	g.follow(c, "nothing")
	g.holdCommits()
	if b.queryValue(receiverSQL)+c.queryValue(receiverSQL) != receivers {
		t.Error("the exchange interrupted streaming")
	}
	for _, h := range g.hosts {
		if text := warningText(h.awaitPairReady()); strings.Contains(text, "slot") {
			t.Errorf("%s warns: %s", h.name, text)
		}
	}

	// The former mirror confirms a commit, which must keep waiting.
	c.disconnect()
	w := a.startWaitingCommit(insertSQL)
	end := a.queryValue("select pg_current_wal_flush_lsn()")
	g.awaitValue(a, "select max(flush_lsn) >= '"+end+"' from pg_stat_replication", "t")
	g.awaitValue(a, "select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "1")
	g.follow(c, "nothing")
	check(t, <-w.done)

	g.awaitSlots(b, slots.Keep)
	g.hosts = []*host{a, c}
	g.awaitSlots(a, c.slot())
	g.awaitSlots(c)
	stopped, err := b.Retire(timeoutContext(t, eventTimeout), g.peerOf(b))
	if left := filesys.Subdirectories(b.inst.Path("pg_replslot"), ""); err != nil || !stopped || len(left) > 0 {
		t.Errorf("Retire = %v, %v, and left the slots %v", stopped, err, left)
	}
}

// TestStuckReplicasDoNotDelayHandOver switches over while one replica is frozen behind a full socket, and another
// is being cloned.
func TestStuckReplicasDoNotDelayHandOver(t *testing.T) {
	startLongTest(t)
	g, a, b, c := newGroup(t)
	d := newHost(t, newBase(t), "d", func(cfg *Config) { cfg.Rejoin.CloneRate = "32k" })
	g.hosts = append(g.hosts, d)
	g.publish(lease.Shown{})
	cloned, upstream := make(chan error, 1), g.upstreamOf(d)
	go func() { cloned <- d.Follow(t.Context(), upstream, nil) }()
	g.awaitValue(a, "select count(*) from pg_stat_progress_basebackup where backup_streamed > 0", "1")
	g.disableSenderTimeout(c)
	thaw := c.freezeReceiver()
	a.mustExec("select pg_logical_emit_message(true, 'fill', repeat('x', 1 << 20)) from generate_series(1, 24)")

	// Left alone, the frozen replica's sender would last forever and the clone for minutes. A clean shutdown therefore
	// proves that the engine terminated both, however slow the machine is.
	result, err := a.HandOver(timeoutContext(t, eventTimeout), g.peerOf(a))
	if err != nil || !result.MirrorHasEverything {
		t.Fatalf("HandOver = %+v, %v", result, err)
	}
	if <-cloned == nil {
		t.Error("the clone was not interrupted")
	}
	c.mustExec("alter system reset primary_conninfo")
	thaw()
	g.promote(b, a)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	g.follow(a, "start")
	g.awaitSlots(a, slots.Keep) // although c still connects to it
	g.follow(c, "nothing")

	check(t, b.LetGo(timeoutContext(t, eventTimeout)))
	check(t, c.LetGo(timeoutContext(t, eventTimeout)))
	g.awaitSlots(b)
	g.awaitSlots(c)
}

// disableSenderTimeout reconnects a standby to a WAL sender that never times out.
func (g *group) disableSenderTimeout(h *host) {
	h.t.Helper()
	h.mustExec("alter system set primary_conninfo = " + h.queryValue(
		`select quote_literal(regexp_replace(current_setting('primary_conninfo'), '(wal_sender_timeout)=\w+', '\1=0'))`))
	h.mustExec("select pg_reload_conf()")
	g.awaitValue(h, "select count(*) from pg_stat_wal_receiver where status = 'streaming' and "+
		"conninfo like '%wal_sender_timeout=0%'", "1")
}

// TestAbsentReplica misses one failover within the slot limit, and another beyond it.
func TestAbsentReplica(t *testing.T) {
	startLongTest(t)
	g, a, b, c := newGroup(t, withSettings(map[string]string{"wal_keep_size": "0", "max_slot_wal_keep_size": "16MB"}))
	keepAfter := func(lsn string) string {
		return "select bool_or(restart_lsn > '" + lsn + "') from pg_replication_slots where slot_name = '" + slots.Keep + "'"
	}
	g.awaitSlots(b, slots.Keep)
	start := a.queryValue("select pg_current_wal_flush_lsn()")
	g.recycleWAL(3)
	g.awaitValue(b, keepAfter(start), "t")
	c.crashServer()
	a.mustExec(insertSQL)
	g.recycleWAL(5)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	g.promote(b, a)
	g.follow(a, "start")
	g.holdCommits()
	g.recycleWAL(1)
	g.follow(c, "start")
	g.awaitCount("1", c)

	c.crashServer()
	needed := b.queryValue("select pg_walfile_name(pg_current_wal_flush_lsn())")
	g.recycleWAL(20)
	b.expireWarnings()
	if w := b.awaitWarning("replica_slot_lost", "replica c"); w.NotReady || w.Severity != engine.SeverityNotice {
		t.Errorf("a replica affects its pair: %+v", w)
	}
	for _, h := range []*host{a, b} {
		if filesys.Exists(h.inst.Path("pg_wal/" + needed)) {
			t.Errorf("%s retains %s beyond its limit", h.name, needed)
		}
		g.awaitValue(h, keepAfter(start), "t")
	}
	b.crashServer()
	g.promote(a, b)
	g.follow(c, "clone")
	if len(g.diverged) > 0 {
		t.Errorf("no commit was lost, but hosts reported %v", g.diverged)
	}
}

// TestReplicaAheadOfNewPrimary loses a commit that only the primary and the replica had. Commits wait throughout, as
// in a strict pair.
func TestReplicaAheadOfNewPrimary(t *testing.T) {
	startLongTest(t)
	g, a, b, c := newGroup(t, withSettings(map[string]string{"max_connections": "20"}))
	b.disconnect()
	a.mustWait(insertSQL)
	g.awaitCount("1", c)
	a.crashServer()
	g.promote(b, a)
	w := b.startWaitingCommit("insert into t values (2), (3)")
	g.reconnect(c)
	c.awaitState("the new timeline's history", func(engine.State) bool {
		return filesys.Exists(c.inst.Path("pg_wal/" + pgwal.HistoryName(3)))
	})
	f := &follower{Engine: c.Engine, peer: g.upstreamOf(c)} // It streams for a moment after each reconnect.
	if verified, err := f.verifyHistory(timeoutContext(t, eventTimeout), mustRun(t, c)); verified || err != nil {
		t.Errorf("verifyHistory of a diverged replica = %v, %v", verified, err)
	}
	g.follow(c, "rewind")
	g.wantSaved(c, 1)
	g.awaitCount("2", c)
	probed := b.observeState().Position
	b.awaitState("a probe that commits without a stall", func(s engine.State) bool {
		return s.Position != probed && s.Stalled == 0
	})
	g.awaitValue(b, "select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "1")

	// Waiting clients leave no connection for pg_rewind.
	b.exhaustConnections("witness_replication")
	g.follow(a, "clone")
	g.wantSaved(a, 1)
	g.holdCommits()
	check(t, <-w.done)

	// A pair becomes strict while its mirror is away.
	a.disconnect()
	g.releaseCommits()
	g.promote(b, a)
	b.mustWait(insertSQL)
}

// TestStrictWithDuplicateReceiver makes a pair strict while its commits cannot be held for the mirror's name.
func TestStrictWithDuplicateReceiver(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.startDuplicateReceiver()
	peer := b.asPeer()
	peer.Alone = true
	check(t, a.Promote(timeoutContext(t, eventTimeout), peer))
	a.mustWait("create table t (n int)")
}

// TestPromoteReplica promotes replica s after the first site has failed over and was then lost.
func TestPromoteReplica(t *testing.T) {
	startLongTest(t)
	g, a, b, s := newGroup(t)
	further, behind := g.addReplica("further"), g.addReplica("behind")
	behind.disconnect()
	a.mustExec(insertSQL)
	g.awaitCount("1", s)
	s.disconnect()
	began := time.Now()
	a.mustExec(insertSQL)
	a.mustExec("select pg_sleep(0.1); " + insertSQL)
	longest := time.Since(began)
	g.awaitCount("3", further)
	a.crashServer()
	g.promote(b, a)
	g.releaseCommits()
	b.mustExec(insertSQL)
	b.crashServer()
	// One replica has fetched the history of b's timeline, and none of the WAL.
	history := "pg_wal/" + pgwal.HistoryName(3)
	copyDir(t, b.inst.Path(history), behind.inst.Path(history))

	g.promote(s, further)
	g.releaseCommits()
	s.mustExec(insertSQL)
	g.follow(further, "rewind")
	if d := g.wantSaved(further, 2); d.Span < 100*time.Millisecond || d.Span > longest {
		t.Errorf("the lost commits span %v, want 100ms to %v", d.Span, longest)
	}
	g.follow(behind, "start")
	g.follow(a, "rewind")
	g.wantSaved(a, 2)
	g.follow(b, "clone") // Its timeline has the same number as that of s.
	g.wantSaved(b, 3)
	g.awaitCount("2", g.hosts...)
}

// TestReplicaWithPartialRecord fails over when both standbys have received the beginning of a record.
func TestReplicaWithPartialRecord(t *testing.T) {
	startLongTest(t)
	g, a, b, c := newGroup(t)
	a.reopenEngine() // This ends the probes, whose commits would flush the record.
	a.crashInsideRecord(b, c)
	g.promote(b, a)
	g.releaseCommits()
	b.mustExec(insertSQL)
	g.follow(c, "start")
	g.awaitCount("1", c)
}

// TestDelayedReplica keeps its delay through a failover.
func TestDelayedReplica(t *testing.T) {
	startLongTest(t)
	g, a, b, c := newGroup(t)
	g.delays[c] = 2 * time.Second
	g.follow(c, "start")
	began := time.Now()
	a.mustExec(insertSQL)
	g.follow(c, "nothing")
	if s := c.observeState(); s.ServeIn > 0 || !s.Following {
		t.Errorf("the delayed replica reports %+v", s)
	}
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	g.promote(b, a)
	g.releaseCommits()
	g.follow(c, "nothing")
	g.awaitCount("1", c)
	if took := time.Since(began); took < g.delays[c] {
		t.Errorf("the commit was visible after %v", took)
	}

	// A promotion ends the delay.
	b.mustExec(insertSQL)
	end := b.queryValue("select pg_current_wal_flush_lsn()")
	g.awaitValue(c, "select pg_last_wal_receive_lsn() >= '"+end+"'", "t")
	b.crashServer()
	g.promote(c, b)
	g.awaitCount("2", c)
}

// TestReplicaRules lets a third host into a pair whose pg_hba.conf does not know it.
func TestReplicaRules(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(cfg *Config) { cfg.ReplicationPassfile = cfg.DataDir + ".pgpass" })
	c := newHost(t, newBase(t), "c", func(cfg *Config) { cfg.ReplicationPassfile = cfg.DataDir + ".pgpass" })
	const own = "local all,replication all trust\nhost all postgres 127.0.0.0/8 trust\n"
	file := a.inst.Path("pg_hba.conf")
	check(t, os.WriteFile(file, []byte(own), 0o600))
	check(t, a.inst.KeepPassword("", "secret"))
	g := &group{t: t, hosts: []*host{a, b}}
	g.promote(a, b)
	g.releaseCommits()
	a.mustExec("alter role witness_replication password 'secret'")
	a.awaitDeferred(a.promotePlan)
	peer := g.upstreamOf(c)
	peer.Password = func(context.Context) (string, error) { return a.Password(c.Address()), nil }
	if err := c.ProbePartner(timeoutContext(t, eventTimeout), peer); !errors.Is(err, engine.ErrLoginRefused) {
		t.Fatalf("a host outside the pair: %v", err)
	}

	g.hosts = append(g.hosts, c)
	g.publish(lease.Shown{})
	// The first round loses its connection after it has written the rules.
	run, lost := mustRun(t, a), false
	a.replicas.Maintain(t.Context(), run, func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		if lost = lost || strings.Contains(sql, "pg_reload_conf"); lost {
			return nil, errors.New("connection lost")
		}
		return a.actionConn.Query(ctx, run, sql, args...)
	})
	if s := a.observeState(); !s.ReplicasWait {
		t.Error("the primary admits a replica that has no slot")
	}
	g.awaitSlots(a, b.slot(), c.slot(), slots.Keep)
	check(t, c.Follow(timeoutContext(t, eventTimeout), peer, nil))

	// The new host stays as the mirror, and keeps its rules.
	g.exchange(c)
	g.hosts = []*host{a, c}
	g.awaitSlots(a, c.slot())
	g.awaitValue(a, "select count(*) from pg_hba_file_rules", "6")
	text, err := os.ReadFile(file)
	check(t, err)
	if !strings.HasPrefix(string(text), own) || strings.Count(string(text), pgconf.HostMark+`"c"`) != 2 {
		t.Errorf("pg_hba.conf:\n%s", text)
	}
}
