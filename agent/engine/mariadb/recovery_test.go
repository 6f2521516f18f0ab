//go:build linux

package mariadb

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// crashWithCorruptBinlog kills a primary after some commits that its mirror lacks, and corrupts the first of them.
func crashWithCorruptBinlog(t *testing.T, commits int) (a, b *host, mark lineage.Point) {
	t.Helper()
	a, b = newHosts(t)
	a.serveAlone(b)
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))")
	b.becomeMirror(a)
	a.mustExec("insert into shop.t values (1, 'replicated')")
	b.awaitPosition(a)
	mark = a.awaitExact().End()
	b.mustExec("stop slave")
	end := binlog.InUseEnd(a.inst.ReadMeta().Binlog)
	for range commits {
		a.mustExec("insert into shop.t select max(n) + 1, 'alone' from shop.t", "flush engine logs")
	}
	a.crash()
	f, err := os.OpenFile(end.Name, os.O_WRONLY, 0)
	check(t, err)
	_, err = f.WriteAt(bytes.Repeat([]byte{61}, 19), end.Size) // the header of an event
	check(t, errors.Join(err, f.Close()))
	b.mustExec("start slave")
	return a, b, mark
}

// TestIncompleteRecovery: after a crash with a corrupt binlog, both hosts have the same GTIDs but different rows. The
// primary stays closed, and whichever copy is kept, the other is cloned.
func TestIncompleteRecovery(t *testing.T) {
	t.Parallel()
	staysClosed := func(a, b *host, mark lineage.Point) {
		if err := a.promoteWith(b, mark); !errors.Is(err, engine.ErrOlder) {
			a.t.Fatalf("got %v, want ErrOlder", err)
		}
		a.awaitWarning("binlog_incomplete", "is corrupt before its last commit")
	}
	for name, choose := range map[string]func(a, b *host, mark lineage.Point) (kept, other *host){
		"failover": func(a, b *host, _ lineage.Point) (kept, other *host) { return b, a },
		"failover after a restart": func(a, b *host, mark lineage.Point) (kept, other *host) {
			staysClosed(a, b, mark)
			return b, a
		},
		"forced back after manual starts": func(a, b *host, mark lineage.Point) (kept, other *host) {
			a.startManually()
			a.stopManually()
			a.startManually()
			staysClosed(a, b, mark)
			return a, b
		},
		"forced back after the file has expired": func(a, b *host, mark lineage.Point) (kept, other *host) {
			a.addOption("loose_" + purgeVariable + "=0")
			name, old := binlog.InUseEnd(a.inst.ReadMeta().Binlog).Name, time.Now().AddDate(0, -1, 0)
			files, err := binlog.Files(a.inst.ReadMeta().Binlog)
			for _, name := range files {
				err = errors.Join(err, os.Chtimes(name, old, old))
			}
			check(a.t, err)
			staysClosed(a, b, mark)
			if !filesys.Exists(name) {
				a.t.Errorf("%s was purged", name)
			}
			return a, b
		},
		"forced back with a limit on the binlog's size": func(a, b *host, mark lineage.Point) (kept, other *host) {
			a.addOption("loose_" + purgeVariable + "=0")
			a.addOption("loose_max_binlog_total_size=1") // Only MariaDB 11.4 and later have it.
			name := binlog.InUseEnd(a.inst.ReadMeta().Binlog).Name
			staysClosed(a, b, mark)
			limited := a.queryValue("select count(*) from information_schema.global_variables "+
				"where variable_name = 'max_binlog_total_size'") == "1"
			if purged := !filesys.Exists(name); purged != limited {
				a.t.Errorf("%s was purged: %t, want %t", name, purged, limited)
			}
			return a, b
		},
		"forced back after an interrupted reset": func(a, b *host, mark lineage.Point) (kept, other *host) {
			staysClosed(a, b, mark)
			ctx := timeoutContext(a.t, eventTimeout)
			check(a.t, errors.Join(a.replaceBinlog(ctx, instance.ErrBinlogReverted), a.deleteBinlog(ctx)))
			return a, b
		},
		"forced back after it was opened by hand": func(a, b *host, mark lineage.Point) (kept, other *host) {
			staysClosed(a, b, mark)
			a.mustExec("set global read_only = off")
			if err := a.promoteWith(b, lineage.Point{}); !errors.Is(err, instance.ErrBinlogReverted) {
				a.t.Errorf("got %v, want ErrBinlogReverted", err)
			}
			a.stopManually()
			return a, b
		},
		"metadata deleted": func(a, b *host, _ lineage.Point) (kept, other *host) {
			check(a.t, os.Remove(a.inst.Path(instance.MetaFile)))
			return a, b
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, mark := crashWithCorruptBinlog(t, 2)
			kept, other := choose(a, b, mark)
			kept.serveAlone(other)
			other.awaitState("stops replicating", func(s engine.State) bool { return !s.Following })
			// A receiver that reconnects shows as running until the primary has refused its position. The agent retries too.
			eventually(t, "a clone", func() error {
				if steps := other.becomeMirror(kept); !strings.Contains(steps, "clone keep-aside") {
					return fmt.Errorf("rejoined by %q", steps)
				}
				return nil
			})
			awaitSameRows(t, kept, other)
			saved, err := other.listSavedDirs()
			check(t, err)
			if last := saved[len(saved)-1]; last.onlyCopy() != (other == a) {
				t.Errorf("%s has saved %+v; only the former primary has commits of its own", other.name, last.summary)
			}
			if found, _ := filepath.Glob(kept.inst.Path("*.diverged-*")); len(found) > 0 {
				t.Errorf("the server takes %v for a database", found)
			}
			check(t, errors.Join(kept.inst.CheckStamps(), other.inst.CheckStamps()))
		})
	}
}

// TestCorruptBinlogIsNotExpendable: a reclone does not start the server, and must still notice the unreadable commits.
func TestCorruptBinlogIsNotExpendable(t *testing.T) {
	t.Parallel()
	a, b, _ := crashWithCorruptBinlog(t, 2)
	b.serveAlone(a)
	f := &rejoin{Engine: a.Engine, peer: b.asPeer()}
	check(t, f.readUpstream(timeoutContext(t, eventTimeout)))
	if err := f.findUnique(a.cfg.DataDir, serverState{}).incomplete; err == nil || !strings.Contains(err.Error(), "corrupt") {
		t.Errorf("the list of unique commits is incomplete because of %v; want the corruption", err)
	}
}

// TestCorruptLastCommit: the only commit behind the corruption has lost its GTID.
func TestCorruptLastCommit(t *testing.T) {
	t.Parallel()
	a, b, mark := crashWithCorruptBinlog(t, 1)
	if err := a.promoteWith(b, mark); !errors.Is(err, engine.ErrOlder) {
		t.Errorf("got %v, want ErrOlder", err)
	}
}
