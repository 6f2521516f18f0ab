//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// TestVacate checks that a fresh Debian cluster is moved aside for a clone, one with user data only on request,
// and a managed or stopped one is refused. Files outside the data directory are prepared for the clone.
func TestVacate(t *testing.T) {
	startLongTest(t)
	d := newDebian(t, newBase(t), "d", "wal_log_hints = off\n")
	const partner = "127.0.0.9:5432" // Only its address matters, which pg_hba.conf does not allow yet.
	rules := filepath.Join(d.etc, "pg_hba.conf")
	cfg := d.cfg
	vacate := func(all bool) ([]engine.Fix, error) {
		return Vacate(timeoutContext(t, eventTimeout), cfg, partner, all)
	}
	refused := func(want ...string) {
		t.Helper()
		run, hba := d.observeState().Run, readFiles(t, d.etc)
		done, err := vacate(false)
		if err == nil || len(done) > 0 {
			t.Fatalf("got %+v, %v", done, err)
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%q is not in: %v", w, err)
			}
		}
		sameFiles(t, hba, readFiles(t, d.etc))
		if d.observeState().Run != run {
			t.Error("the server was stopped")
		}
	}
	undo := map[string]string{
		"create database sales": "drop database sales", "create role app": "drop role app",
		"create table customers (n int)": "drop table customers", "select lo_create(7)": "select lo_unlink(7)",
	}
	for what, named := range map[string]string{
		"create database sales": "database sales", "create role app": "role app",
		"create table customers (n int)": "table public.customers", "select lo_create(7)": "pg_largeobject_metadata",
	} {
		d.mustExec(what)
		refused(named, "--set-aside")
		d.mustExec(undo[what])
	}
	d.mustExec("create role witness_replication") // Left by an earlier setup, before this host was chosen as the mirror.
	d.mustExec("create temporary table passing (n int)")
	refused("table pg_temp")
	d.mustExec("drop table passing")

	done, err := vacate(false)
	if err != nil || len(done) < 2 {
		t.Fatalf("%+v, %v", done, err)
	}
	for _, m := range done {
		if m.Err != nil || strings.Contains(m.How, "create role") {
			t.Errorf("%+v", m)
		}
	}
	if empty, err := filesys.EmptyDir(cfg.DataDir); !empty || err != nil {
		t.Errorf("the data directory is empty: %v, %v", empty, err)
	}
	hba, err := os.ReadFile(rules)
	check(t, err)
	needs, err := os.ReadFile(filepath.Join(d.etc, "conf.d", doctor.NeedsName))
	if !strings.Contains(string(hba), doctor.HbaMark) || err != nil || !strings.Contains(string(needs), "wal_log_hints") {
		t.Errorf("pg_hba.conf:\n%s\nsettings (%v):\n%s", hba, err, needs)
	}
	movedCluster := func() string {
		t.Helper()
		moved, err := filepath.Glob(cfg.DataDir + ".before-setup-*")
		if err != nil || len(moved) != 1 || len(d.savedDirs()) > 0 {
			t.Fatalf("moved to %v, diverged %v: %v", moved, d.savedDirs(), err)
		}
		return moved[0]
	}
	moved := movedCluster()
	if done, err := vacate(false); err != nil || len(done) > 0 {
		t.Errorf("once more: %+v, %v", done, err)
	}

	// A cluster with user data.
	check(t, os.Remove(cfg.DataDir))
	check(t, os.Rename(moved, cfg.DataDir))
	if _, err := vacate(false); err == nil || !strings.Contains(err.Error(), "start it") {
		t.Errorf("a stopped cluster: %v", err)
	}
	planned, err := PlanVacate(timeoutContext(t, eventTimeout), cfg, partner, true)
	if err != nil || !slices.ContainsFunc(planned, func(f engine.Fix) bool { return strings.Contains(f.What, "--fix") }) {
		t.Errorf("a stopped cluster's files are skipped without a word: %+v, %v", planned, err)
	}
	d.ctl(t, "start")
	d.mustExec("create table customers (n int)")
	check(t, os.Mkdir(d.inst.Path(pgconf.AgentDir), 0o700))
	if _, err := vacate(true); err == nil || !strings.Contains(err.Error(), "an agent has managed") {
		t.Errorf("a managed cluster: %v", err)
	}
	check(t, os.Remove(d.inst.Path(pgconf.AgentDir)))
	if _, err := vacate(true); err != nil {
		t.Error(err)
	}
	movedCluster()
}
