//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/test/need"
)

// awaitExpiry waits until the server's binlog expires after the given number of seconds.
func (h *host) awaitExpiry(seconds string) {
	h.t.Helper()
	eventually(h.t, h.name+" keeps its binlog", func() error {
		h.notices.Expire()
		h.mustObserve()
		if got := h.queryValue("select @@binlog_expire_logs_seconds"); got != seconds {
			return fmt.Errorf("the expiry is %s, want %s", got, seconds)
		}
		return nil
	})
}

func insertOption(t testing.TB, file, line string) {
	t.Helper()
	text, err := os.ReadFile(file)
	check(t, err)
	check(t, os.WriteFile(file, []byte(strings.Replace(string(text), "[mariadbd]\n", "[mariadbd]\n"+line+"\n", 1)), 0o644))
}

// TestOwnBinlogIsKept: only the primary's options have log_bin. Neither host deletes a file, not even for a reset or a
// clone, until the administrator sets an expiry.
func TestOwnBinlogIsKept(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	insertOption(t, a.cfg.ConfigFile, "log_bin = shop-bin")
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	b.becomeMirror(a)
	a.awaitExpiry("0")
	b.awaitExpiry("0")
	a.mustExec("create database shop")
	keptFiles := func() []string {
		found, err := filepath.Glob(b.cfg.DataDir + ".binlog.kept-*/witness-bin.000001")
		check(t, err)
		return found
	}

	b.mustExec("flush tables") // An errant transaction, for which the binlog is reset.
	b.becomeMirror(a)
	if got := keptFiles(); len(got) != 1 {
		t.Fatalf("kept after a reset: %v", got)
	}
	peer := a.asPeer()
	peer.Mirror = b.asPeer().Mirror
	stopPolling := a.startPolling()
	check(t, b.Reclone(timeoutContext(t, eventTimeout), peer, nil))
	stopPolling()
	kept := keptFiles()
	if got := b.queryValue("select @@binlog_expire_logs_seconds"); got != "0" || len(kept) != 2 {
		t.Fatalf("after a clone, the expiry is %s and the kept files are %v", got, kept)
	}

	check(t, os.Chtimes(kept[0], time.Time{}, time.Now().AddDate(0, 0, -31)))
	a.mustExec("set global expire_logs_days = 30")
	b.awaitExpiry("2592000")
	b.awaitState("has deleted the expired file", func(engine.State) bool { return len(keptFiles()) < 2 })
	if got := keptFiles(); len(got) != 1 || got[0] != kept[1] {
		t.Errorf("kept after the expiry: %v", got)
	}
}

// TestEarlierExpiryIsUndone: release 0.5.0 put ten days into the option file and onto the command line of any server.
func TestEarlierExpiryIsUndone(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	a.awaitExpiry("864000")
	gate, _, err := a.inst.GateFile()
	check(t, err)
	insertOption(t, gate, "binlog_expire_logs_seconds = 864000")
	insertOption(t, a.cfg.ConfigFile, "log_bin = shop-bin")
	a.awaitExpiry("0")
	if text, err := os.ReadFile(gate); err != nil || strings.Contains(string(text), "expire") {
		t.Errorf("the next start would delete files: %v\n%s", err, text)
	}
}

// TestExpiryAfterManualStart: a server that the agent has not started has only the option files. With today's, its
// binlog would fill the disk, and with those of 0.5.0 it would delete the administrator's files.
func TestExpiryAfterManualStart(t *testing.T) {
	t.Parallel()
	a, _ := newLonePrimary(t)
	a.stopManually()
	a.awaitExit()
	a.startManually()
	a.awaitExpiry("864000")

	a.mustExec("set global expire_logs_days = 0")
	check(t, a.correctExpiry(timeoutContext(t, eventTimeout), a.checkConn, false))
	if got := a.queryValue("select @@binlog_expire_logs_seconds"); got != "0" {
		t.Errorf("the administrator's expiry was replaced by %s", got)
	}

	a.stopManually()
	a.awaitExit()
	gate, _, err := a.inst.GateFile()
	check(t, err)
	insertOption(t, gate, "binlog_expire_logs_seconds = 864000")
	insertOption(t, a.cfg.ConfigFile, "log_bin = shop-bin")
	a.startManually()
	a.awaitExpiry("0")
}

// TestBinlogIsKeptWithoutLinks: files that cannot be linked neither block a reset, nor go with a pruned directory.
func TestBinlogIsKeptWithoutLinks(t *testing.T) {
	t.Parallel()
	need.Root(t, "another user's files")
	if text, _ := os.ReadFile("/proc/sys/fs/protected_hardlinks"); string(text) != "1\n" {
		t.Skip("the kernel links any user's files")
	}
	a, b := newHosts(t)
	insertOption(t, b.cfg.ConfigFile, "log_bin = shop-bin")
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	b.becomeMirror(a)
	giveToRoot := func() {
		files, err := binlog.Files(b.inst.ReadMeta().Binlog)
		check(t, err)
		for _, name := range files {
			check(t, errors.Join(os.Chown(name, 0, 0), os.Chmod(name, 0o644)))
		}
	}
	b.mustExec("flush local binary logs", "flush tables") // An errant transaction, for which the binlog is reset.
	giveToRoot()
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("the reset has cost a clone: %s", steps)
	}
	kept, err := filepath.Glob(b.cfg.DataDir + ".binlog.kept-*/shop-bin.0*")
	if err != nil || len(kept) != 2 {
		t.Fatalf("kept after the reset: %v, %v", kept, err)
	}
	if text, err := os.ReadFile(kept[1]); !strings.Contains(string(text), "flush tables") {
		t.Errorf("%s lacks the last statement: %v", kept[1], err)
	}

	giveToRoot()
	check(t, b.reclone(a))
	b.awaitSaved("not proved to have the same rows", engine.SeverityNotice)
}
