//go:build linux

package mariadb

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestProgressWithinTransaction checks that a mirror which receives one large transaction shows progress although its
// position stands still, and that a frozen one shows none.
func TestProgressWithinTransaction(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create table shop.bulk (n int primary key, x text) engine=InnoDB")
	r, err := b.findServer()
	check(t, err)
	signal := func(s syscall.Signal) { check(t, syscall.Kill(r.PID, s)) }
	defer signal(syscall.SIGCONT)
	b.mustExec("set global read_binlog_speed_limit = 4096") // kB a second
	c, done := a.openClient(""), make(chan error, 1)
	ctx := timeoutContext(t, 3*time.Minute)
	go func() {
		done <- c.ExecAll(ctx, "insert into shop.bulk select seq, repeat('x', 2000) from shop.seq_1_to_20000")
	}()
	first := a.awaitState("the mirror receives the transaction", func(s engine.State) bool {
		return s.Mirror.Receiving && s.Mirror.Backlog > 20e6
	})
	a.awaitState("the backlog shrinks while the position stands still", func(s engine.State) bool {
		return s.Mirror.Receiving && s.Mirror.Backlog > 0 && s.Mirror.Backlog < 20e6 && s.Mirror.Flushed == first.Mirror.Flushed
	})

	signal(syscall.SIGSTOP)
	a.mustObserve() // It may get an answer from before the signal.
	for range 5 {
		if s := a.mustObserve(); s.Mirror.Receiving || s.Mirror.Flushed.Offset >= s.Position.Offset {
			t.Errorf("a frozen mirror shows progress: %+v", s.Mirror)
		}
	}
	signal(syscall.SIGCONT)
	check(t, <-done)
}

func TestBinlogBytesAfter(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"bin.000008", "bin.000009", "bin.000010", "bin.000099"} {
		check(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 100), 0o600))
	}
	for place, want := range map[string]uint64{
		"bin.000010:30": 70, "bin.000009:30": 170, "bin.000010:500": 0, "bin.000001:4": 0, ":4": 0, "": 0,
	} {
		if got := binlogBytesAfter(dir, place); got != want {
			t.Errorf("after %q: %d bytes, want %d", place, got, want)
		}
	}
}
