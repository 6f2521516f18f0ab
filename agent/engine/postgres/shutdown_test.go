//go:build linux

package postgres

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	walarchive "github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// startHungReceiver starts a PostgreSQL tool that streams from the host, and suspends it once it is connected.
func (h *host) startHungReceiver(watch *client, program string, args ...string) {
	h.t.Helper()
	args = append(args, "-d", sqlconn.DSN(map[string]string{
		"host": h.cfg.SocketDir, "port": h.inst.ListenPort(), "user": "postgres", "dbname": "postgres",
		"application_name": program,
	}))
	cmd := exec.CommandContext(h.t.Context(), filepath.Join(h.inst.Bin, program), args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: h.user.Credential}
	cmd.Dir = "/"
	check(h.t, cmd.Start())
	h.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	eventually(h.t, program+" receives", func() error {
		if watch.queryValue("select count(*) from pg_stat_replication where application_name = '"+program+"'") == "0" {
			return errors.New("not yet")
		}
		return nil
	})
	check(h.t, cmd.Process.Signal(unix.SIGSTOP))
}

// testArchive is a slow WAL archive shared by both hosts. It accepts nothing while it is shut.
type testArchive struct {
	t         *testing.T
	dir, shut string
}

func newArchive(t *testing.T) (*testArchive, func(*Config)) {
	a := &testArchive{t: t}
	return a, func(c *Config) {
		if a.dir == "" {
			a.dir = filepath.Join(filepath.Dir(c.SocketDir), "archive")
			a.shut = a.dir + ".shut"
			check(t, postgrestest.OwnDir(a.dir, c.OSUser))
			script := "while test -e " + a.shut + "; do sleep 0.1; done\n" +
				"sleep 0.1; test ! -f " + a.dir + "/$2 && cp $1 " + a.dir + "/$2\n"
			check(t, os.WriteFile(a.dir+".sh", []byte(script), 0o644))
		}
		// PostgreSQL itself would wait forever for a hung receiver.
		c.Settings = map[string]string{"wal_level": "logical", "wal_sender_timeout": "0", "archive_mode": "on",
			"archive_command": "sh " + a.dir + ".sh %p %f"}
	}
}

func (a *testArchive) has(name string) error {
	_, err := os.Stat(filepath.Join(a.dir, name))
	return err
}

// assertNoGap checks that the archive has no gap, across all timelines.
func (a *testArchive) assertNoGap() {
	a.t.Helper()
	entries, err := os.ReadDir(a.dir)
	check(a.t, err)
	there := map[uint64]bool{}
	first, last := uint64(1<<63), uint64(0)
	for _, entry := range entries {
		// With 1 MB segments, the middle part of the name increases every 4096 files.
		if name := entry.Name(); len(name) == 24 {
			high, err := strconv.ParseUint(name[8:16], 16, 64)
			check(a.t, err)
			low, err := strconv.ParseUint(name[16:], 16, 64)
			check(a.t, err)
			n := high<<12 + low
			there[n], first, last = true, min(first, n), max(last, n)
		}
	}
	for n := first; n <= last; n++ {
		if !there[n] {
			a.t.Errorf("the archive has a gap at %X, between %X and %X", n, first, last)
		}
	}
}

// TestHandOverPastHungReceivers checks that a hung archive, two hung receivers and a running backup do not delay a
// handover. The archiver keeps running, so that the archive has no gap.
func TestHandOverPastHungReceivers(t *testing.T) {
	startLongTest(t)
	archive, settings := newArchive(t)
	a, b := newPair(t, settings)
	check(t, os.WriteFile(archive.shut, nil, 0o644))
	watch := a.newClient()
	received := filepath.Join(a.cfg.SocketDir, "received")
	check(t, postgrestest.OwnDir(received, a.cfg.OSUser))
	a.startHungReceiver(watch, "pg_receivewal", "-D", received)
	a.startHungReceiver(watch, "pg_recvlogical", "--create-slot", "--start", "-S", "logical", "-f", received+"/changes")
	a.startHungReceiver(watch, "pg_basebackup", "-D", received+"/backup", "--max-rate=32", "-c", "fast", "-X", "none")
	watch.mustExec("insert into t select generate_series(1, 100000)") // More than fits into a receiver's buffers.
	// PostgreSQL itself would wait for each of them forever.
	done, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	if err != nil || !done.MirrorHasEverything {
		t.Fatalf("%+v %v", done, err)
	}
	left, err := walarchive.ListReady(a.inst)
	if err != nil || len(left) == 0 {
		t.Fatalf("everything is archived: %v", err)
	}
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("insert into t values (1)")
	check(t, os.Remove(archive.shut))
	a.becomeMirror(b)
	for _, name := range left {
		check(t, archive.has(name))
	}
	b.mustExec("insert into t values (2)")
	if done, err := b.HandOver(timeoutContext(t, eventTimeout), a.asPeer()); err != nil || !done.MirrorHasEverything {
		t.Fatalf("%+v %v", done, err)
	}
	a.becomePrimary(b)
	b.becomeMirror(a)
	a.mustExec("select pg_switch_wal()")
	a.allArchived()
	archive.assertNoGap()
}

func (h *host) allArchived() {
	h.t.Helper()
	eventually(h.t, "everything is archived", func() error {
		left, err := walarchive.ListReady(h.inst)
		if len(left) > 0 {
			err = errors.New(strings.Join(left, " "))
		}
		return err
	})
}

// TestPromoteDuringArchiving checks that a host that has handed over can be promoted immediately if the new primary is
// lost, regardless of its archiving backlog.
func TestPromoteDuringArchiving(t *testing.T) {
	t.Run("same agent", func(t *testing.T) { testPromoteDuringArchiving(t, func(*host) {}) })
	t.Run("agent restarted", func(t *testing.T) {
		testPromoteDuringArchiving(t, func(a *host) {
			check(t, a.Close())
			server := a.signalPostmaster(0)
			go func() { _, _ = unix.Wait4(server, nil, 0, nil) }() // as init does for an orphan
			a.openEngine()
		})
	})
}

func testPromoteDuringArchiving(t *testing.T, meanwhile func(former *host)) {
	startLongTest(t)
	archive, settings := newArchive(t)
	a, b := newPair(t, settings)
	check(t, os.WriteFile(archive.shut, nil, 0o644))
	defer os.Remove(archive.shut)
	a.mustExec("select pg_switch_wal()")
	done, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	if err != nil || !done.MirrorHasEverything {
		t.Fatalf("%+v %v", done, err)
	}
	check(t, a.Fence(timeoutContext(t, eventTimeout))) // as the agent does whenever a write lease ends
	meanwhile(a)
	b.crashServer()
	began := time.Now()
	seen := a.awaitPromotable()
	if !seen.Running || !strings.Contains(seen.Step, "archive") {
		t.Errorf("the archiver was not running: %+v", seen)
	}
	a.becomePrimary(b)
	if took := time.Since(began); took >= archiverTimeout {
		t.Errorf("primary again after %v", took)
	}
}

// TestArchiveLeft checks that a crashed primary's remaining WAL is archived before it becomes a standby.
func TestArchiveLeft(t *testing.T) {
	startLongTest(t)
	archive, settings := newArchive(t)
	command := ""
	a, b := newHosts(t, settings, func(c *Config) {
		// Fail instead of hanging: a killed archiver's command would keep running, unlike that of a crashed host.
		command, c.Settings["archive_command"] = c.Settings["archive_command"], "false"
	})
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create table t (n int)")
	a.mustExec("select pg_switch_wal()")
	a.crashServer()
	left, err := walarchive.ListReady(a.inst)
	if err != nil || len(left) == 0 {
		t.Fatalf("nothing is left: %v", err)
	}
	a.editConfig().Settings["archive_command"] = command
	// This file was archived, but not marked before the crash. Like many archives, this one rejects duplicates.
	const refused = "000000010000000000000001"
	check(t, os.WriteFile(filepath.Join(archive.dir, refused), nil, 0o644))
	check(t, os.WriteFile(a.inst.Path("pg_wal/archive_status/"+refused+".ready"), nil, 0o644))
	walarchive.PushRemaining(timeoutContext(t, eventTimeout), a.inst)
	for _, name := range left {
		check(t, archive.has(name))
	}
	left, err = walarchive.ListReady(a.inst)
	check(t, err)
	wantTexts(t, "left", left, refused)
}

// TestCheckpointUnderWay: a server that is still writing a checkpoint when it is stopped is given time to finish it.
func TestCheckpointUnderWay(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	checkpointer := parseNumber(t,
		a.newClient().queryValue("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	check(t, unix.Kill(checkpointer, unix.SIGSTOP))
	stopped := make(chan error, 1)
	go func() { stopped <- a.Stop(timeoutContext(t, eventTimeout)) }()
	select {
	case err := <-stopped:
		t.Errorf("it did not wait: %v", err)
	case <-time.After(sessionExitTimeout + time.Second):
	}
	check(t, unix.Kill(checkpointer, unix.SIGCONT))
	check(t, <-stopped)
	if !pgwal.DataClosed(a.cfg.DataDir) {
		t.Error("it did not shut down cleanly")
	}
}

func TestTerminatePendingLogins(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	pending, err := net.Dial("tcp", a.Address())
	check(t, err)
	defer pending.Close()
	check(t, pending.SetDeadline(time.Now().Add(eventTimeout)))
	sslRequest := []byte{0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f} // its answer proves that the backend runs
	_, err = pending.Write(sslRequest)
	check(t, err)
	_, err = pending.Read(make([]byte, 1))
	check(t, err)
	const senderSQL = "select pid from pg_stat_replication"
	sender := a.queryValue(senderSQL)
	file, err := postmaster.ReadPidFile(a.cfg.DataDir)
	check(t, err)

	postmaster.TerminatePendingLogins(a.cfg.DataDir, file.PID)

	if _, err := pending.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the pending login was not closed: %v", err)
	}
	if now := a.queryValue(senderSQL); now != sender {
		t.Errorf("the WAL sender is %s, was %s", now, sender)
	}
}

// TestShutDownPastLateSender checks a hung WAL sender that has connected after the sessions were listed. A filter on
// pg_stat_activity stands in for that timing.
func TestShutDownPastLateSender(t *testing.T) {
	startLongTest(t)
	_, settings := newArchive(t)
	a, _ := newPair(t, settings)
	c := a.newClient()
	c.mustExec(`set allow_system_table_mods = on; alter view pg_stat_activity rename to all_activity;
		create view pg_catalog.pg_stat_activity as select * from all_activity where application_name <> 'late'`)
	c.mustExec("select pg_create_logical_replication_slot('late', 'test_decoding')")
	c.mustExec("insert into t values (1)")
	dsn := sqlconn.DSN(map[string]string{
		"host": a.cfg.SocketDir, "port": a.inst.ListenPort(), "user": "postgres", "dbname": "postgres",
		"application_name": "late", "replication": "database",
	})
	var late *pgconn.PgConn
	check(t, a.user.Do(func() (err error) {
		late, err = pgconn.Connect(t.Context(), dsn+" sslmode=disable")
		return err
	}))
	defer late.Conn().Close()
	late.Exec(t.Context(), "START_REPLICATION SLOT late LOGICAL 0/0") // It never confirms anything.
	a.awaitState("the sender streams", func(engine.State) bool {
		return c.queryValue("select state from pg_stat_replication where application_name = 'late'") == "streaming"
	})
	r, err := a.currentRun()
	check(t, err)
	check(t, a.shutDown(timeoutContext(t, eventTimeout), r, false))
}
