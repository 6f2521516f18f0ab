//go:build linux

package mariadb

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/test/need"
)

// newPairWithSmallBinlogDisk returns a primary that commits alone, its mirror, and a function that fills the disk.
func newPairWithSmallBinlogDisk(t *testing.T) (a, b *host, fill func() (free func())) {
	t.Helper()
	need.Root(t, "mounts")
	a, b = newHosts(t)
	dir := filepath.Join(filepath.Dir(a.cfg.DataDir), "logs")
	check(t, os.Mkdir(dir, 0o755))
	check(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"))
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	check(t, os.Chown(dir, a.user.UID, a.user.GID))
	a.addOption("log_bin=" + dir + "/bin")
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.becomeMirror(a)
	return a, b, func() func() {
		f, err := os.Create(filepath.Join(dir, "full"))
		check(t, err)
		for block := make([]byte, 4096); err == nil; {
			_, err = f.Write(block)
		}
		check(t, f.Close())
		return func() { check(t, os.Remove(f.Name())) }
	}
}

// TestLogFull: a server whose binlog disk is full answers queries but blocks commits. The mirror has everything, so it
// stays attached, and the primary counts as stalled.
func TestLogFull(t *testing.T) {
	t.Parallel()
	a, b, fill := newPairWithSmallBinlogDisk(t)
	a.holdFor(b)
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB")
	fill()
	w := a.startWriters(2, 0) // A few commits still fit into the last block.
	last := a.mustObserve()
	got := a.awaitState("stalled", func(s engine.State) bool {
		if !s.Mirror.Attached || s.Mirror.Flushed.Offset < last.Position.Offset && s.Stalled > 0 {
			t.Errorf("the mirror appears to lag: %+v after %+v", s, last)
		}
		last = s
		time.Sleep(100 * time.Millisecond)
		return s.Stalled > 3*time.Second
	})
	if !strings.Contains(lease.JoinWarnings(got.Warnings), "full") {
		t.Errorf("warning %q", lease.JoinWarnings(got.Warnings))
	}
	if w := a.awaitWarning("binlog_disk_full", ""); !w.BlocksRestart {
		t.Errorf("the server may be restarted on a full disk: %+v", w)
	}
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
	acknowledged := w.stopWriters()
	b.becomePrimary(a)
	if lost := b.missingRows(acknowledged); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows these are lost: %v", len(acknowledged), lost)
	}
}

// newArmedPairWithSmallBinlogDisk is newPairWithSmallBinlogDisk with commits held, and the table of largeInsert.
func newArmedPairWithSmallBinlogDisk(t *testing.T) (a, b *host, fill func() (free func())) {
	t.Helper()
	a, b, fill = newPairWithSmallBinlogDisk(t)
	a.holdFor(b)
	a.mustExec("create database shop", "create table shop.t (pad text) engine=InnoDB")
	return a, b, fill
}

const largeInsert = "insert into shop.t values (repeat('x', 10000))"

// blockCommit starts a commit on a full disk, and returns the ID of its session once it waits for space.
func (h *host) blockCommit(statement string) (id string, done <-chan error) {
	h.t.Helper()
	done = h.startWaitingCommit(statement)
	h.awaitState("waiting for space", func(engine.State) bool {
		id = h.findSession(sqlconn.Row.WaitsForSpace)
		return id != ""
	})
	return id, done
}

func (h *host) awaitFailure(commit <-chan error) {
	h.t.Helper()
	select {
	case err := <-commit:
		if err == nil {
			h.t.Fatal("the commit succeeded")
		}
	case <-time.After(eventTimeout):
		h.t.Fatal("the commit still waits")
	}
}

// TestLogFullSparesCommits: a commit that is terminated while it waits for space leaves its events in the binlog.
func TestLogFullSparesCommits(t *testing.T) {
	t.Parallel()
	a, b, fill := newArmedPairWithSmallBinlogDisk(t)
	free := fill()
	id, done := a.blockCommit(largeInsert)
	_, errHandOver := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	a.mustExec("set global binlog_format = STATEMENT")
	errHold := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer())
	for _, err := range []error{errHandOver, errHold} {
		if err == nil || !strings.Contains(err.Error(), "free some space") {
			t.Errorf("the error is %v; want one about the disk", err)
		}
	}
	if a.findSession(sqlconn.Row.WaitsForSpace) != id {
		t.Error("the commit was terminated")
	}
	stopped := make(chan error)
	go func() { stopped <- a.Stop(timeoutContext(t, eventTimeout)) }()
	a.awaitFailure(done)
	free()
	check(t, <-stopped)
	if a.mustObserve(); a.spaceWaits.lastKill() != "" {
		t.Error("the server was shut down, which writes the commit to the binlog")
	}
}

// TestLogFullEndOfWait: a manual shutdown or a kill rolls the commit back, and it still reaches the binlog. Only a crash
// that the agent has seen is harmless, and only if the binlog has not grown.
func TestLogFullEndOfWait(t *testing.T) {
	t.Parallel()
	shutDown := func(a *host, _ string) { a.mustExec("shutdown") }
	kill := func(a *host, id string) { a.mustExec("kill query " + id) }
	crash := func(a *host, _ string) { check(a.t, a.lastRun().Send(unix.SIGKILL)) }
	for name, c := range map[string]struct {
		end                      func(a *host, id string)
		exits, newAgent, suspect bool
	}{
		"shutdown":            {end: shutDown, exits: true, suspect: true},
		"crash":               {end: crash, exits: true},
		"shutdown, new agent": {end: shutDown, exits: true, newAgent: true, suspect: true},
		"kill, new agent":     {end: kill, newAgent: true, suspect: true},
		"crash, new agent":    {end: crash, exits: true, newAgent: true, suspect: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, fill := newArmedPairWithSmallBinlogDisk(t)
			free := fill()
			id, done := a.blockCommit(largeInsert)
			a.awaitState("records the wait", func(engine.State) bool { return a.inst.ReadMeta().SpaceWait.Run != "" })
			c.end(a, id)
			a.awaitFailure(done)
			free()
			if c.exits {
				a.awaitExit()
			}
			if c.newAgent {
				a.restartAgent()
			}
			if c.exits {
				a.becomePrimary(b)
			}
			a.awaitState("drops the wait", func(engine.State) bool { return a.inst.ReadMeta().SpaceWait.Run == "" })
			if c.suspect {
				a.notReady("binlog_suspect", "")
			} else if at := a.spaceWaits.lastKill(); at != "" {
				t.Errorf("the binlog is suspect since %s", at)
			}
		})
	}
}

// TestLogFullKillBeforeCrash: no poll sees the kill, and a later commit writes its events before the server crashes.
func TestLogFullKillBeforeCrash(t *testing.T) {
	t.Parallel()
	a, _, fill := newArmedPairWithSmallBinlogDisk(t)
	free := fill()
	id, _ := a.blockCommit(largeInsert)
	a.mustObserve()
	end := binlog.InUseEnd(a.inst.ReadMeta().Binlog)
	free() // The commit would notice only after a minute.
	a.mustExec("kill query " + id)
	next, ctx := a.openClient(""), timeoutContext(t, eventTimeout)
	go func() { _ = next.ExecAll(ctx, largeInsert) }() // It hangs if the mirror stops at a broken event.
	eventually(t, "the next commit is written", func() error {
		if binlog.InUseEnd(a.inst.ReadMeta().Binlog) == end {
			return errors.New("the binlog has not grown")
		}
		return nil
	})
	a.crash()
	if a.mustObserve(); a.spaceWaits.lastKill() == "" {
		t.Error("the crash counts as harmless")
	}
}

// TestLogFullKillBetweenPolls: no poll sees the wait, but the binlog's file shows its outcome. Other kills are harmless.
func TestLogFullKillBetweenPolls(t *testing.T) {
	t.Parallel()
	a, _, fill := newArmedPairWithSmallBinlogDisk(t)
	const sleep = "select sleep(60)"
	a.startWaitingCommit(sleep)
	a.mustExec("kill query " + a.findSession(func(s sqlconn.Row) bool { return s["info"] == sleep }))
	if a.mustObserve(); a.spaceWaits.lastKill() != "" {
		t.Fatal("a kill without a wait makes the binlog suspect")
	}
	fill()
	done := a.startWaitingCommit("insert into shop.t values (repeat('x', 5000))")
	eventually(t, "the wait is killed", func() error {
		id := a.findSession(sqlconn.Row.WaitsForSpace)
		if id == "" {
			return errors.New("no commit waits")
		}
		a.mustExec("kill query " + id)
		return nil
	})
	a.awaitFailure(done)
	if a.mustObserve(); a.spaceWaits.lastKill() == "" {
		t.Error("the binlog is not suspect")
	}
}

// TestFailedWriteIsNotMarked: the server keeps showing the GTID of a commit that it could not write. After a crash, a
// mark with that GTID would keep the primary closed.
func TestFailedWriteIsNotMarked(t *testing.T) {
	t.Parallel()
	a, b, fill := newPairWithSmallBinlogDisk(t)
	a.mustExec("create database shop", "create table shop.t (pad text) engine=InnoDB")
	a.awaitExact()
	free := fill()
	for range 2 * groupsInFlight {
		_, done := a.blockCommit(largeInsert)
		a.awaitState("fails the commit", func(engine.State) bool {
			if id := a.findSession(sqlconn.Row.WaitsForSpace); id != "" { // It may be the agent's test commit.
				a.mustExec("kill query " + id)
			}
			return len(done) > 0
		})
	}
	mark := a.mustObserve().History.End()
	if mark.Offset == 0 {
		t.Fatal("the commits before the disk was full are not marked")
	}
	a.crash()
	free()
	check(t, a.promoteWith(b, mark))
}

func TestSpaceWaitWithUnreadableBinlog(t *testing.T) {
	var w spaceWaits
	w.recordPoll("1", spaceWaitPoll{waiting: true})
	w.recordRun(nil, instance.Meta{Binlog: filepath.Join(t.TempDir(), "bin")})
	if w.lastKill() == "" {
		t.Error("a missing binlog counts as proof of a crash")
	}
}

// TestLogFullKilledCommit: the pair is not ready from such a kill until the operator deletes the record.
func TestLogFullKilledCommit(t *testing.T) {
	t.Parallel()
	for name, kill := range map[string]func(*host) <-chan error{
		"KILL QUERY": func(a *host) <-chan error {
			id, done := a.blockCommit(largeInsert)
			a.mustObserve()
			a.mustExec("kill query " + id)
			return done
		},
		"timeout": func(a *host) <-chan error { // It ends only DDL, which writes the binlog before its commit.
			_, done := a.blockCommit("set statement max_statement_time = 5 for create view shop.v as select '" +
				strings.Repeat("x", 10000) + "' as pad")
			a.mustObserve()
			return done
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, fill := newArmedPairWithSmallBinlogDisk(t)
			a.awaitPairReady()
			free := fill()
			a.awaitFailure(kill(a))
			free()
			record := a.inst.StateFile(agentfile.BinlogSuspect)
			a.notReady("binlog_suspect", record)
			a.restartAgent()
			a.notReady("binlog_suspect", record)

			if id := a.findSession(sqlconn.Row.WaitsForSpace); id != "" { // The test commit would retry after a minute.
				a.mustExec("kill query " + id)
			}
			a.mustRelease()
			a.mustExec("flush binary logs")
			check(t, b.reclone(a))
			a.holdFor(b)
			a.mustExec(largeInsert)
			b.awaitPosition(a)
			if got, want := b.checksum("shop.t"), a.checksum("shop.t"); got != want {
				t.Errorf("the new clone has checksum %s, and its primary %s", got, want)
			}
			check(t, os.Remove(record))
			a.awaitPairReady()
		})
	}
}

func TestSpaceWaits(t *testing.T) {
	client, receiver := []sqlconn.Row{{"user": "app", "state": "Waiting for someone to free space"}},
		[]sqlconn.Row{{"user": "system user", "state": "Waiting for someone to free space"}}
	recorded := instance.SpaceWait{Run: "1", Kills: 1}
	type poll struct {
		run   string
		all   []sqlconn.Row
		kills uint64
	}
	for name, c := range map[string]struct {
		recorded instance.SpaceWait
		polls    []poll
		suspect  bool
	}{
		"kills before and after a wait": {
			polls: []poll{{"1", nil, 1}, {"1", client, 1}, {"1", nil, 1}, {"1", nil, 1}, {"1", nil, 2}},
		},
		"a kill ends the wait":          {polls: []poll{{"1", nil, 1}, {"1", client, 1}, {"1", nil, 2}}, suspect: true},
		"a kill just before it is seen": {polls: []poll{{"1", nil, 1}, {"1", client, 2}}, suspect: true},
		"a new agent finds a wait":      {polls: []poll{{"1", client, 1}}, suspect: true},
		"a new agent knows the count":   {recorded: recorded, polls: []poll{{"1", client, 1}}},
		"a kill between two agents":     {recorded: recorded, polls: []poll{{"1", nil, 2}}, suspect: true},
		"a restart between two agents":  {recorded: recorded, polls: []poll{{"2", nil, 0}}, suspect: true},
		"a poll during a shutdown":      {polls: []poll{{"1", client, 0}, {"1", nil, 0}, {"2", nil, 0}}, suspect: true},
		"a restart resets the count":    {polls: []poll{{"1", nil, 1}, {"2", client, 0}}},
		"no client waits":               {polls: []poll{{"1", receiver, 0}, {"1", receiver, 1}}},
	} {
		var w spaceWaits
		for _, p := range c.polls {
			w.recordRun(&process.Run{Handle: &process.Handle{ID: p.run}}, instance.Meta{SpaceWait: c.recorded})
			w.recordPoll(p.run, spaceWaitPoll{waiting: hasSpaceWait(p.all), kills: p.kills})
		}
		if got := w.lastKill() != ""; got != c.suspect {
			t.Errorf("%s: suspect is %v", name, got)
		}
	}
}

// TestLogFullWhileMirrorLags: a full disk must not hide that the mirror lacks commits made alone.
func TestLogFullWhileMirrorLags(t *testing.T) {
	t.Parallel()
	a, b, fill := newPairWithSmallBinlogDisk(t)
	b.mustExec("set global read_binlog_speed_limit = 1") // KB/s
	a.mustExec("create database shop", "create table shop.t (pad text) engine=InnoDB")
	for range 200 {
		a.mustExec("insert into shop.t values (repeat('x', 1000))")
	}
	acknowledged := a.mustObserve().Position.Offset
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	fill()
	a.blockCommit(largeInsert)
	got := a.awaitState("attached", func(s engine.State) bool { return s.Mirror.Attached })
	if got.Commits != engine.CommitsHeld || got.Mirror.Flushed.Offset >= acknowledged ||
		got.Position.Offset < acknowledged {
		t.Errorf("commits are %v at %v with the mirror at %v; want them held, and only the mirror below %d",
			got.Commits, got.Position, got.Mirror.Flushed, acknowledged)
	}
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
}

func TestCatchUpIgnoresPositionFromBeforeProof(t *testing.T) {
	observed := func(primary, mirror uint64) *engine.State {
		return &engine.State{
			Commits: engine.CommitsHeld, Position: engine.Position{Offset: primary},
			Mirror: engine.MirrorStatus{Attached: true, Flushed: engine.Position{Offset: mirror}},
		}
	}
	// During the first health check, commit 11 completes alone and commits are verified to wait again.
	e := &Engine{proof: proof{run: "1", alone: sqlconn.AsyncCounters{Transactions: 1}}}
	e.trackCatchUp(proof{run: "1"}, observed(10, 10))
	if e.trackCatchUp(e.proof, observed(11, 10)) {
		t.Error("the mirror counts as caught up without commit 11")
	}
	if !e.trackCatchUp(e.proof, observed(12, 11)) {
		t.Error("the mirror does not count as caught up with commit 11")
	}
}
