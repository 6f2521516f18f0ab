//go:build linux

package mariadb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// repair calls Follow as an agent would, with the ladder's time running faster, until the standby has passed its check
// or the engine asks for an operator.
func (h *host) repair(primary *host, peer engine.Peer) (clones int, err error) {
	h.t.Helper()
	peer.Mirror = h.asPeer().Mirror
	defer primary.startPolling()()
	at := h.incident.now()
	h.incident.now = func() time.Time { return at }
	for range 10 {
		at = at.Add(5 * time.Second)
		err = h.Follow(timeoutContext(h.t, eventTimeout), peer, func(p engine.Progress) {
			if p.Detail == "preparing the backup" {
				clones++
			}
		})
		if errors.Is(err, engine.ErrNeedsClone) || errors.Is(err, supervisor.ErrRepairBlocked) {
			return clones, err
		}
		if err == nil && h.passesCheck() {
			return clones, nil
		}
	}
	h.t.Fatalf("a retry loop after %d clones: %v", clones, err)
	return clones, err
}

// passesCheck waits until the standby has passed its check, or until its agent would call Follow again.
func (h *host) passesCheck() bool {
	h.t.Helper()
	return h.awaitState("the check ends", func(s engine.State) bool {
		return !s.Following || !slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			return strings.Contains(w.Text, "has not been compared with the primary")
		})
	}).Following
}

// mustRepair is repair that must succeed, and reports whether it took a clone.
func (h *host) mustRepair(primary *host) (cloned bool) {
	h.t.Helper()
	clones, err := h.repair(primary, primary.asPeer())
	if err != nil || clones > 1 {
		h.t.Fatalf("after %d clones: %v", clones, err)
	}
	return clones == 1
}

// mustAskOperator is repair that must end without a clone, in an error that names the cause.
func (h *host) mustAskOperator(primary *host, want error, cause string) {
	h.t.Helper()
	clones, err := h.repair(primary, primary.asPeer())
	if clones > 0 || !errors.Is(err, want) || !strings.Contains(err.Error(), cause) {
		h.t.Fatalf("got %d clones and %v, want none and %q with %q", clones, err, want, cause)
	}
}

// forgetRepairs makes the next fault a new incident.
func (h *host) forgetRepairs() { check(h.t, os.RemoveAll(h.cfg.DataDir+".clones")) }

func (h *host) overwrite(name string) {
	info, err := os.Stat(h.inst.Path(name))
	check(h.t, err)
	check(h.t, os.WriteFile(h.inst.Path(name), bytes.Repeat([]byte{0x55}, int(info.Size())), 0o600))
}

// TestDamagedFiles: a former primary or a mirror whose files are corrupt is cloned, once for each incident, and
// although its server logs nothing.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	// The trial server must cope with plugins, whether an option or the data names them.
	a, b := newPair(t, func(c *Config) { c.Settings["plugin_load_add"] = "ha_archive" })
	for _, h := range []*host{a, b} {
		h.mustExec("set sql_log_bin = 0", "install soname 'ha_blackhole'")
	}
	a.mustExec("insert into shop.t values (1, 'before')")
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	a.cfg.LogFile = os.DevNull
	a.restartAgent()
	for _, name := range []string{"mysql/db.MAI", "ibdata1"} {
		a.forgetRepairs()
		if a.overwrite(name); !a.mustRepair(b) {
			t.Fatalf("%s: not cloned", name)
		}
		awaitSameRows(t, a, b)
		check(t, a.Stop(timeoutContext(t, eventTimeout))) // Crash recovery would repair some of the files.
	}
	a.overwrite("ib_logfile0")
	a.mustAskOperator(b, engine.ErrNeedsClone, "exited")
}

// TestHostAtFault: no clone starts for a cause that it would not remove, and the mirror resumes once that is gone.
func TestHostAtFault(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	options, err := os.ReadFile(b.cfg.ConfigFile)
	check(t, err)
	for option, cause := range map[string]string{
		"ssl_cert = /absent":                  "SSL",
		"innodb_data_file_path = ibdata1:20M": "innodb_data_file_path",
		"no_such_option = 1":                  "no_such_option",
		"innodb_page_size = 8k":               "innodb_page_size must be 16384",
		"plugin_load_add = file_key_management\nfile_key_management = FORCE\nfile_key_management_filename = /absent": "file_key_management",
		"innodb_log_group_home_dir = /absent": "mount its disk",
	} {
		b.addOption(option)
		b.incident.reset()
		b.mustAskOperator(a, supervisor.ErrRepairBlocked, cause)
		check(t, os.WriteFile(b.cfg.ConfigFile, options, 0o644))
	}
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", b.cfg.Listen)
	check(t, err)
	b.mustAskOperator(a, supervisor.ErrRepairBlocked, "address already in use")
	check(t, listener.Close())
	if b.mustRepair(a) {
		t.Error("cloned")
	}
}

// TestHungStart: a server that is idle and accepts no session is killed, which counts as a failed attempt.
func TestHungStart(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, os.Remove(b.inst.Path("mysql/db.frm")))
	check(t, unix.Mkfifo(b.inst.Path("mysql/db.frm"), 0o644)) // Opening it waits forever.
	b.incident.idleStartTimeout = 500 * time.Millisecond
	err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
	if _, isFault := errors.AsType[*copyFault](err); !isFault || !errors.Is(err, errStartHangs) || b.lastRun().Alive() {
		t.Errorf("got %v, and the server is alive: %t", err, b.lastRun().Alive())
	}
}

// A crash can leave InnoDB's undo logs out of order. Its purge then fails an assertion after every start.
func TestDamagedUndoLogs(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (0, 'updated')")
	// The snapshot keeps the undo logs, and each of the 128 rollback segments gets several.
	check(t, a.openClient("").Exec(t.Context(), "start transaction with consistent snapshot"))
	a.mustExec(slices.Repeat([]string{"update shop.t set n = n + 1"}, 400)...)
	b.mustExec("stop slave io_thread")
	a.startWaitingCommit("insert into shop.t values (-1, 'waits')")
	a.mustExec("set global innodb_log_checkpoint_now = on") // Crash recovery would rebuild the pages.
	a.crash()
	a.reorderUndoLogs()
	b.becomePrimary(a)
	b.mustRelease()

	var reports []engine.Divergence
	peer := b.asPeer()
	peer.OnDiverged = func(d engine.Divergence) { reports = append(reports, d) }
	// An attempt may succeed before the server aborts.
	at, cloned := time.Now(), false
	a.incident.now = func() time.Time { return at }
	defer b.startPolling()()
	for attempt := 0; !cloned; attempt++ {
		at = at.Add(5 * time.Second)
		err := a.Follow(timeoutContext(t, eventTimeout), peer, func(p engine.Progress) { cloned = cloned || p.Step == "clone" })
		if cloned && (err != nil || attempt < 2) || attempt > 4 {
			t.Fatalf("attempt %d: cloned %t, %v", attempt, cloned, err)
		}
		if !cloned {
			a.awaitGone(a.lastRun())
		}
	}
	awaitSameRows(t, a, b)
	if len(reports) != 1 || reports[0].Commits != 1 || reports[0].Bytes == 0 || !reports[0].Unacknowledged {
		t.Errorf("reported %+v, want one unacknowledged commit", reports)
	}
}

// reorderUndoLogs gives the last log of each undo page the lowest commit number, and keeps the page's checksum valid.
func (h *host) reorderUndoLogs() {
	const (
		pageSize, undoPageType                        = 16 << 10, 2
		typeOffset, lastLogOffset, commitNumberOffset = 24, 58, 8
		checksumOffset                                = pageSize - 4
	)
	names, err := filepath.Glob(h.inst.Path("undo0*"))
	check(h.t, err)
	for _, name := range append(names, h.inst.Path("ibdata1")) {
		data, err := os.ReadFile(name)
		check(h.t, err)
		for page := range slices.Chunk(data, pageSize) {
			if order := binary.BigEndian; order.Uint16(page[typeOffset:]) == undoPageType {
				order.PutUint64(page[order.Uint16(page[lastLogOffset:])+commitNumberOffset:], 1)
				order.PutUint32(page[checksumOffset:], crc32.Checksum(page[:checksumOffset], crc32.MakeTable(crc32.Castagnoli)))
			}
		}
		check(h.t, os.WriteFile(name, data, 0o600))
	}
}

// TestInterruptedShutdown: a server that was killed between closing its binlog and writing InnoDB's commit records
// starts again in either role.
func TestInterruptedShutdown(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	interrupt := func(statement string) {
		t.Helper()
		b.mustExec("stop slave io_thread")
		done := a.startWaitingCommit(statement) // It is in the binlog, and prepared in InnoDB.
		a.crash()
		if <-done == nil {
			t.Fatal("the commit was acknowledged without the mirror")
		}
		files, err := binlog.Files(a.inst.ReadMeta().Binlog)
		check(t, err)
		f, err := os.OpenFile(files[len(files)-1], os.O_WRONLY, 0)
		check(t, err)
		const flagsOffset = 21
		_, err = f.WriteAt([]byte{0}, flagsOffset)
		check(t, errors.Join(err, f.Close()))
		// Only a shutdown writes the GTID state. Without that file, the server would run crash recovery by itself.
		check(t, os.WriteFile(a.inst.ReadMeta().Binlog+".state", nil, 0o644))
		check(t, os.Chown(a.inst.ReadMeta().Binlog+".state", a.user.UID, a.user.GID))
	}
	interrupt("insert into shop.t values (1, 'logged')")
	a.becomePrimary(b)
	if len(a.missingRows([]int64{1})) > 0 {
		t.Error("a transaction in the binlog was rolled back")
	}
	b.becomeMirror(a)
	a.holdFor(b)
	interrupt("insert into shop.t values (2, 'not replicated')")
	b.becomePrimary(a)
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	awaitSameRows(t, a, b)
	log, err := os.ReadFile(a.Engine.cfg.LogFile)
	if n := bytes.Count(log, []byte(" prepared transactions! ")); n != 2 {
		t.Errorf("the server refused %d starts, want 2: %v", n, err)
	}
}

// A failed fsync can leave a page of zeros in the primary's binlog. The mirror must not skip those transactions.
func TestHoleInBinlog(t *testing.T) {
	t.Parallel()
	const page = 4096
	a, b := newPair(t)
	a.mustRelease()
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustExec("flush binary logs")
	for n := range 100 {
		a.mustExec(fmt.Sprintf("insert into shop.t values (%d, 'around the hole')", n))
	}
	names, err := binlog.Files(a.inst.ReadMeta().Binlog)
	check(t, err)
	file, err := os.OpenFile(names[len(names)-1], os.O_WRONLY, 0)
	check(t, err)
	_, err = file.WriteAt(make([]byte, page), page)
	check(t, errors.Join(err, file.Close()))

	stopPolling := a.startPolling()
	err = b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
	stopPolling()
	if err != nil { // Whether the mirror is cloned without an operator depends on where in an event the hole begins.
		if b.mustObserve().Following {
			t.Fatalf("the mirror counts as replicating after %v", err)
		}
		a.mustExec("flush binary logs")
		check(t, b.reclone(a))
	}
	a.holdFor(b)
	awaitSameRows(t, a, b)
}
