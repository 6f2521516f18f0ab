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

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
)

// TestDamagedFiles checks that a former primary or a mirror whose files are corrupt is cloned, and that a server that
// fails to start for another reason is not.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'before')")
	a.crash()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	for _, name := range []string{"mysql/db.frm", "mysql/db.MAI", "ibdata1", "ib_logfile0", "aria_log_control"} {
		info, err := os.Stat(a.inst.Path(name))
		check(t, err)
		check(t, os.WriteFile(a.inst.Path(name), bytes.Repeat([]byte{0x55}, int(info.Size())), 0o600))
		if steps := a.becomeMirror(b); !strings.Contains(steps, "clone") {
			t.Fatalf("%s: rejoined by %q", name, steps)
		}
		awaitSameRows(t, a, b)
		check(t, a.Stop(timeoutContext(t, eventTimeout))) // Crash recovery would repair some of the files.
	}

	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", a.cfg.Listen)
	check(t, err)
	defer listener.Close()
	cloned := false
	err = a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), func(p engine.Progress) {
		cloned = cloned || p.Step == "clone"
	})
	if err == nil || errors.Is(err, errDamaged) || cloned {
		t.Errorf("with the port in use: cloned %t, error %v", cloned, err)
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
	restart := func() {
		t.Helper()
		before := a.lastRun()
		err := a.Follow(timeoutContext(t, eventTimeout), peer, nil) // It may finish before the server aborts.
		a.awaitGone(a.lastRun())
		if got := a.startupErrors(); a.lastRun() == before || !strings.Contains(got, "Failing assertion") {
			t.Fatalf("want a new run that fails an assertion, got %v and the errors %s", err, got)
		}
	}
	restart()
	restart()
	a.aborts.started = time.Now().Add(-2 * time.Hour) // A server that has run for long is not replaced.
	restart()
	a.aborts.cloned = time.Now() // Neither is a fresh clone.
	restart()
	a.aborts.cloned = time.Time{}
	if steps := a.followWith(b, peer); !strings.Contains(steps, "clone") || a.aborts.cloned.IsZero() {
		t.Fatalf("rejoined by %q, and recorded a clone at %v", steps, a.aborts.cloned)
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
	if n := len(preparedMessage.FindAll(log, -1)); n != 2 {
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
