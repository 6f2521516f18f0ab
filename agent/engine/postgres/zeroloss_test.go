//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// These tests show what an acknowledged commit does and does not guarantee. docs/known-limits.md lists
// each exception.

// waitingCommit is a statement on a connection of its own whose commit waits for the mirror.
type waitingCommit struct {
	*client
	notices chan string
	done    chan error
}

func (h *host) startWaitingCommit(sql string) *waitingCommit {
	h.t.Helper()
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	cfg, err := pgconn.ParseConfig(sqlconn.DSN(map[string]string{
		"host": address, "port": port, "user": h.cfg.Superuser, "dbname": "postgres", "sslmode": "disable",
	}))
	check(h.t, err)
	w := &waitingCommit{notices: make(chan string, 10), done: make(chan error, 1)}
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { w.notices <- n.Message + ": " + n.Detail }
	conn, err := pgconn.ConnectConfig(timeoutContext(h.t, eventTimeout), cfg)
	check(h.t, err)
	h.t.Cleanup(func() { _ = conn.Conn().Close() })
	w.client = &client{h.t, conn}
	go func() { w.done <- w.exec(sql, eventTimeout) }()
	pid := strconv.Itoa(int(conn.PID()))
	sample := h.newClient()
	eventually(h.t, sql+" waits", func() error {
		select {
		case err := <-w.done:
			h.t.Fatalf("%s did not wait: %v", sql, err)
		default:
		}
		if got := sample.queryValue("select coalesce(max(wait_event), '') from pg_stat_activity where pid = " +
			pid); got != "SyncRep" {
			return errors.New(got)
		}
		return nil
	})
	return w
}

// countRows returns how many rows a client sees.
func (h *host) countRows() string {
	h.t.Helper()
	return h.queryValue("select count(*) from t")
}

// takeOver makes b the primary after a is gone.
func takeOver(t *testing.T, a, b *host) {
	t.Helper()
	a.crashServer()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
}

// TestWaitCancelled checks that canceling a commit's wait for the mirror makes it visible. The client gets a
// warning that the mirror may lack it, and a failover may lose it.
func TestWaitCancelled(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		by   string
		sql  string
		ends bool // the connection closes before the client gets a result
	}{
		{"cancel", "select pg_cancel_backend(%d)", false},
		{"terminate", "select pg_terminate_backend(%d)", true},
	} {
		t.Run(test.by, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			b.crashServer()
			w := a.startWaitingCommit("insert into t values (1)")
			if n := a.countRows(); n != "0" {
				t.Errorf("%s rows are visible while the commit waits", n)
			}
			a.mustExec(fmt.Sprintf(test.sql, w.PID()))
			if err := <-w.done; (err != nil) != test.ends || w.IsClosed() != test.ends {
				t.Errorf("the client got %v", err)
			}
			if got := <-w.notices; !strings.Contains(got, "committed locally") {
				t.Errorf("the client was warned: %s", got)
			}
			if n := a.countRows(); n != "1" {
				t.Errorf("%s rows are visible after the wait was ended", n)
			}
			takeOver(t, a, b)
			if n := b.countRows(); n != "0" {
				t.Errorf("%s rows after the failover", n)
			}
		})
	}
}

// TestLoweredBySession checks that a session that lowers synchronous_commit may lose acknowledged commits, and
// that other sessions are unaffected.
func TestLoweredBySession(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.crashServer()
	for _, level := range []string{"off", "local"} {
		c := a.newClient()
		c.mustExec("set synchronous_commit = " + level)
		c.mustExec("insert into t values (1)")
	}
	for _, level := range []string{"remote_write", "on", "remote_apply"} {
		a.startWaitingCommit("set synchronous_commit = " + level + "; insert into t values (2)")
	}
	if n := a.countRows(); n != "2" {
		t.Errorf("%s rows are visible", n)
	}
	takeOver(t, a, b)
	if n := b.countRows(); n != "0" {
		t.Errorf("%s rows after the failover", n)
	}
}

// TestRemoteWrite: a session that waits for the mirror's memory only is acknowledged before the mirror's disk has
// its commit.
func TestRemoteWrite(t *testing.T) {
	startLongTest(t)
	disk := newShim(t)
	a, b := newHosts(t)
	b.cfg.BinDir = filepath.Join(disk.dir, "bin")
	b.reopenEngine()
	a.becomePrimary(b)
	b.becomeMirror(a)
	a.mustExec("create table t (n int)")
	fix := disk.injectFault("hang")
	c := a.newClient()
	c.mustExec("set synchronous_commit = remote_write")
	c.mustExec("insert into t values (1)")
	a.startWaitingCommit("insert into t values (2)")
	fix()
	a.awaitState("on the mirror's disk", func(s engine.State) bool { return s.Mirror.Flushed.Offset >= s.Position.Offset })
	if n := a.countRows(); n != "2" {
		t.Errorf("%s rows", n)
	}
}

// TestPreparedTransactions: both halves of a two-phase commit wait for the mirror, and what was prepared survives
// a failover and is committed on the new primary.
func TestPreparedTransactions(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t, func(c *Config) { c.Settings = map[string]string{"max_prepared_transactions": "5"} })
	c := a.newClient()
	for _, name := range []string{"one", "two", "three"} {
		c.mustExec("begin; insert into t values (1); prepare transaction '" + name + "'")
	}
	c.mustExec("commit prepared 'one'")

	thaw := b.freezeReceiver()
	prepare := a.startWaitingCommit("begin; insert into t values (1); prepare transaction 'four'")
	commit := a.startWaitingCommit("commit prepared 'two'")
	if n := a.countRows(); n != "1" {
		t.Errorf("%s rows are visible", n)
	}
	thaw()
	check(t, <-prepare.done)
	check(t, <-commit.done)
	takeOver(t, a, b)
	if n := b.countRows(); n != "2" {
		t.Errorf("%s rows after the failover", n)
	}
	c = b.newClient()
	if got := c.queryValue("select string_agg(gid, ' ' order by gid) from pg_prepared_xacts"); got != "four three" {
		t.Errorf("prepared after the failover: %s", got)
	}
	c.mustExec("commit prepared 'three'")
	c.mustExec("rollback prepared 'four'")
	if n := b.countRows(); n != "3" {
		t.Errorf("%s rows at the end", n)
	}
}

// TestCrashWhileWaiting checks that a commit that waits during a crash is never acknowledged, but is visible
// after recovery. The re-promoted host holds commits from the start, and the mirror counts as caught up only once
// it has the recovered commit.
func TestCrashWhileWaiting(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.crashServer()
	a.startWaitingCommit("insert into t values (1)")
	if n := a.countRows(); n != "0" {
		t.Errorf("%s rows are visible before the crash", n)
	}
	a.crashServer()
	a.becomePrimary(b)
	if n := a.countRows(); n != "1" {
		t.Errorf("%s rows are visible after the recovery", n)
	}
	a.startWaitingCommit("insert into t values (2)")
	baseline := a.observeState()
	if baseline.Commits != engine.CommitsHeld || baseline.Mirror.Attached ||
		baseline.Mirror.Flushed.Offset >= baseline.Position.Offset {
		t.Fatalf("the same primary again: %+v", baseline)
	}
	b.becomeMirror(a)
	a.awaitState("the mirror has everything", func(s engine.State) bool {
		return s.Mirror.Attached && s.Mirror.Flushed.Offset >= baseline.Position.Offset
	})
	takeOver(t, a, b)
	if n := b.countRows(); n != "2" {
		t.Errorf("%s rows after the failover", n)
	}
}

// TestArmAfterAlone checks that a hold is not retroactive. Asynchronous commits are on the mirror only once it
// confirms a position read after the hold was verified, which is what arming waits for.
func TestArmAfterAlone(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	thaw := b.freezeReceiver()
	a.mustExec("insert into t select generate_series(1, 1000)")
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	baseline := a.observeState()
	if baseline.Commits != engine.CommitsHeld || !baseline.Mirror.Attached ||
		baseline.Mirror.Flushed.Offset >= baseline.Position.Offset {
		t.Fatalf("held, but the mirror lacks earlier commits: %+v", baseline)
	}
	w := a.startWaitingCommit("insert into t values (1)")
	thaw()
	check(t, <-w.done)
	a.awaitState("the mirror has everything", func(s engine.State) bool {
		return s.Mirror.Flushed.Offset >= baseline.Position.Offset
	})
	takeOver(t, a, b)
	if n := b.countRows(); n != "1001" {
		t.Errorf("%s rows after the failover", n)
	}
}

// TestCheckpointerStuck checks that a reload alone does not count as a hold. Until the checkpointer loads the
// setting, commits are acknowledged without the mirror.
func TestCheckpointerStuck(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	c := a.newClient()
	checkpointer := parseNumber(t, c.queryValue("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	check(t, unix.Kill(checkpointer, unix.SIGSTOP))
	t.Cleanup(func() { _ = unix.Kill(checkpointer, unix.SIGCONT) })
	held := make(chan error, 1)
	go func() { held <- a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()) }()
	eventually(t, "the reload is complete", func() error {
		if got := c.queryValue("show synchronous_standby_names"); got != pgconf.HeldForNobody {
			return errors.New(got)
		}
		return nil
	})
	c.mustExec("insert into t values (1)") // This is acknowledged although the setting holds all commits.
	if got := a.observeState(); got.Commits == engine.CommitsHeld {
		t.Errorf("counted as held: %+v", got)
	}
	err := <-held
	if err == nil || !strings.Contains(err.Error(), "checkpointer is stuck") {
		t.Fatalf("got %v", err)
	}
	if got := a.observeState(); got.Commits == engine.CommitsHeld {
		t.Errorf("counted as held: %+v", got)
	}
	check(t, unix.Kill(checkpointer, unix.SIGCONT))
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	if got := a.observeState(); got.Commits != engine.CommitsHeld {
		t.Errorf("after the checkpointer resumed: %+v", got)
	}
}

// writer commits rows on whichever host accepts writes, and records the acknowledged ones.
type writer struct {
	stop    chan struct{}
	stopped sync.WaitGroup
	acked   []int
	longest time.Duration // between two acknowledgements
}

func startWriter(hosts ...*host) *writer {
	w := &writer{stop: make(chan struct{})}
	w.stopped.Go(func() {
		last := time.Now()
		var c *client
		for n := 0; ; n++ {
			select {
			case <-w.stop:
				return
			default:
			}
			if c == nil {
				c = connectWritable(hosts)
			}
			if c == nil {
				time.Sleep(5 * time.Millisecond)
				continue
			}
			if err := c.exec("insert into t values ("+strconv.Itoa(n)+")", eventTimeout); err != nil {
				_ = c.Conn().Close()
				c = nil
				continue
			}
			w.acked = append(w.acked, n)
			w.longest = max(w.longest, time.Since(last))
			last = time.Now()
		}
	})
	return w
}

// connectWritable connects to the first host that lets a client write.
func connectWritable(hosts []*host) *client {
	for _, h := range hosts {
		ctx, cancel := context.WithTimeout(context.Background(), eventTimeout)
		c, err := h.connect(ctx)
		cancel()
		if err != nil {
			continue
		}
		if c.ParameterStatus("in_hot_standby") == "off" {
			return c
		}
		_ = c.Conn().Close()
	}
	return nil
}

// stopAndVerify stops the writer and checks that the host has every acknowledged row.
func (w *writer) stopAndVerify(t *testing.T, h *host) {
	t.Helper()
	close(w.stop)
	w.stopped.Wait()
	t.Logf("%d rows acknowledged, the longest pause %v", len(w.acked), w.longest)
	rows, err := sqlconn.Query(timeoutContext(t, eventTimeout), h.newClient().PgConn, "select n from t")
	check(t, err)
	found := map[string]bool{}
	for _, row := range rows {
		found[row.Text(0)] = true
	}
	for _, n := range w.acked {
		if !found[strconv.Itoa(n)] {
			t.Errorf("row %d was acknowledged and is not on %s", n, h.name)
		}
	}
}

// TestSwitchoversAttach switches over and back under load. The mirror has the shutdown checkpoint, so the former
// primary's WAL is a prefix of the new one's, and no rewind is needed.
func TestSwitchoversAttach(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	w := startWriter(a, b)
	from, to := a, b
	for i := range 3 {
		time.Sleep(100 * time.Millisecond)
		got, err := from.HandOver(timeoutContext(t, eventTimeout), to.asPeer())
		check(t, err)
		if !got.MirrorHasEverything {
			t.Fatalf("handover %d: %+v", i, got)
		}
		to.becomePrimary(from)
		if steps := from.rejoin(to); steps != "attach catch-up" {
			t.Errorf("after handover %d the old primary rejoined by %q", i, steps)
		}
		from.awaitState("level", func(s engine.State) bool { return s.Promotable && s.Following })
		from, to = to, from
	}
	w.stopAndVerify(t, from)
	if from.observeState().Position.Timeline != 5 || len(from.savedDirs())+len(to.savedDirs()) != 0 ||
		filesys.Exists(a.cfg.DataDir+".discarded") {
		t.Errorf("%+v, kept %v %v", from.observeState(), from.savedDirs(), to.savedDirs())
	}
}
