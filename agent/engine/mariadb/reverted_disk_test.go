//go:build linux

package mariadb

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// TestStamps: no interrupted or torn write looks like a revert, and no later write hides one.
func TestStamps(t *testing.T) {
	t.Parallel()
	_, h := newHosts(t)
	logs := h.makeDir("logs")
	check(t, h.inst.UpdateMeta(func(n *instance.Meta) { n.Role, n.Binlog = instance.WasPrimary, logs+"/bin" }))
	paths := [2]string{h.inst.Path(instance.MetaFile + ".stamp"), logs + "/bin" + instance.StampSuffix}
	var versions [4][2][]byte // The first is torn.
	for n := 1; n < len(versions); n++ {
		check(t, h.inst.AdvanceStamps())
		for i, path := range paths {
			text, err := os.ReadFile(path)
			check(t, err)
			versions[n][i] = text
		}
	}
	for found, want := range map[[2]int]error{
		{1, 1}: nil, {3, 2}: nil, {0, 3}: nil, {3, 0}: nil,
		{2, 3}: instance.ErrDataReverted, {3, 1}: instance.ErrBinlogReverted,
	} {
		for i, path := range paths {
			check(t, os.WriteFile(path, versions[found[i]][i], 0o600))
		}
		check(t, h.inst.AdvanceStamps())
		if err := h.inst.CheckStamps(); !errors.Is(err, want) {
			t.Errorf("versions %v: got %v, want %v", found, err, want)
		}
	}
}

// TestPrimaryWithRevertedDataDisk: its binlog passes no mark, and whichever copy is kept, the other is cloned.
func TestPrimaryWithRevertedDataDisk(t *testing.T) {
	t.Parallel()
	for name, keepOlder := range map[string]bool{"failover": false, "loss accepted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			logs, snapshot := a.makeDir("logs"), a.cfg.DataDir+".snapshot"
			a.addOption("log_bin=" + logs + "/bin")
			a.serveAlone(b)
			a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))")
			check(t, a.Stop(timeoutContext(t, eventTimeout)))
			copyDir(t, a.cfg.DataDir, snapshot)
			a.serveAlone(b)
			a.mustExec("insert into shop.t values (1, 'acknowledged')")
			mark := a.awaitExact().End()
			b.becomeMirror(a)
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			a.crash()
			check(t, a.Close())
			copyDir(t, snapshot, a.cfg.DataDir)
			a.openEngine()
			if err := a.promoteWith(b, mark); !errors.Is(err, engine.ErrOlder) {
				t.Fatalf("got %v, want ErrOlder", err)
			}
			if s := a.mustObserve(); s.History != nil || s.Position.Offset != 0 {
				t.Errorf("reports %+v at %v", s.History, s.Position)
			}
			if !keepOlder {
				a, b = b, a
			}
			a.serveAlone(b)
			if saved, _ := filepath.Glob(logs + "/bin.diverged-*/bin.000002"); keepOlder && len(saved) != 1 {
				t.Errorf("saved binlogs: %v", saved)
			}
			if steps := b.becomeMirror(a); !strings.Contains(steps, "clone keep-aside") {
				t.Errorf("rejoined by %q", steps)
			}
			awaitSameRows(t, a, b)
			check(t, errors.Join(a.inst.CheckStamps(), b.inst.CheckStamps()))
		})
	}
}

// TestLeftoverStamp: an earlier database's stamp neither condemns an empty binlog nor resets an adopted server's.
func TestLeftoverStamp(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	base := a.makeDir("logs") + "/bin"
	a.addOption("log_bin=" + base) // Without log_slave_updates, the adoption needs a restart.
	leaveStamp := func() { check(t, os.WriteFile(base+instance.StampSuffix, []byte(`{"number":1}`), 0o644)) }
	a.startManually()
	a.mustExec("reset master")
	leaveStamp()
	r, err := a.findServer()
	check(t, err)
	check(t, a.awaitReady(timeoutContext(t, eventTimeout), r))
	check(t, a.inst.CheckStamps())

	a.mustExec("create database shop")
	leaveStamp()
	a.becomePrimary(b)
	if saved, _ := filepath.Glob(base + ".diverged-*"); len(saved) > 0 {
		t.Errorf("the binlog was reset, and saved in %v", saved)
	}
	check(t, a.inst.CheckStamps())
}

func (h *host) serveAlone(partner *host) {
	h.t.Helper()
	h.becomePrimary(partner)
	h.mustRelease()
	h.awaitDeferred()
}
