//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/testenv"
)

// runDoctor runs the doctor for a host.
func (h *host) runDoctor(partner string) map[string]engine.Check {
	h.t.Helper()
	x, err := NewExaminer(h.cfg, slog.New(slog.DiscardHandler))
	check(h.t, err)
	defer x.Close()
	found := map[string]engine.Check{}
	for _, c := range x.Examine(timeoutContext(h.t, eventTimeout), engine.Partner{Address: partner}) {
		if former, twice := found[c.Name]; !twice || former.Grade == engine.Good {
			found[c.Name] = c
		}
	}
	return found
}

func (h *host) applyFixes(partner string, dry bool) []engine.Fix {
	h.t.Helper()
	x, err := NewExaminer(h.cfg, slog.New(slog.DiscardHandler))
	check(h.t, err)
	defer x.Close()
	return x.Mend(timeoutContext(h.t, eventTimeout), partner, dry)
}

func wantGrade(t *testing.T, found map[string]engine.Check, name string, want engine.Grade) {
	t.Helper()
	if got := found[name]; got.Grade != want {
		t.Errorf("%s is %q (%s), not %q", name, got.Grade, got.Detail, want)
	}
}

// onlyGood checks that there are no errors, and no warnings except the named ones.
func onlyGood(t *testing.T, found map[string]engine.Check, weak ...string) {
	t.Helper()
	for name, c := range found {
		want := engine.Good
		if slices.Contains(weak, name) {
			want = engine.Weak
		}
		if c.Grade != want {
			t.Errorf("%s is %s: %s; %s", name, c.Grade, c.Detail, c.Do)
		}
	}
	for _, name := range weak {
		if _, ok := found[name]; !ok {
			t.Errorf("%s was not checked", name)
		}
	}
}

// TestDoctorFinds breaks each requirement of a running primary once.
func TestDoctorFinds(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.startedByHand("wal_log_hints = on")
	a.mustExec("checkpoint")
	onlyGood(t, a.runDoctor(b.cfg.Listen), "partner")
	if filesys.Exists(a.inst.Path(pgconf.AgentDir)) || filesys.Exists(a.inst.Path(pgconf.StandbySignal)) {
		t.Error("the doctor has changed something")
	}
	role := a.cfg.ReplicationUser
	// One run finds all faults, except those that share a check name.
	a.mustExec("alter role " + role + " nologin")
	wantGrade(t, a.runDoctor(b.cfg.Listen), "replication role", engine.Bad)
	a.mustExec("alter role " + role + " login; revoke pg_checkpoint from " + role)
	wantGrade(t, a.runDoctor(b.cfg.Listen), "replication role", engine.Weak)
	a.mustExec("grant pg_checkpoint to " + role + "; revoke execute on function pg_read_binary_file(text) from " + role)
	wantGrade(t, a.runDoctor(b.cfg.Listen), "replication role", engine.Weak)
	a.mustExec("grant execute on function pg_read_binary_file(text) to " + role)
	ways := []struct {
		name, sql, undo, check string
		grade                  engine.Grade
	}{
		{"no replication privilege", "alter role " + role + " noreplication", "alter role " + role + " replication",
			"replication role", engine.Bad},
		{"role lowers synchronous_commit",
			"alter role " + role + " set synchronous_commit = off", "alter role " + role + " reset all",
			"durability", engine.Weak},
		{"alter system", "alter system set primary_conninfo = 'x'", "alter system reset primary_conninfo",
			"ALTER SYSTEM", engine.Bad},
		{"sync names", "alter system set synchronous_standby_names = ''", "alter system reset synchronous_standby_names",
			"adoption", engine.Bad},
		{"warnings are not logged", "alter database template1 set log_min_messages = error",
			"alter database template1 reset all", "server log", engine.Weak},
		{"missing library", "alter system set shared_preload_libraries = 'absent'",
			"alter system reset shared_preload_libraries", "preloaded libraries", engine.Weak},
		{"unlogged", "create unlogged table u (n int)", "drop table u", "unlogged tables", engine.Weak},
		{"restored to a point in time", "alter system set recovery_target_time = '2020-01-01'",
			"alter system reset recovery_target_time", "leftovers of a restore", engine.Weak},
		{"other slot", "select pg_create_physical_replication_slot('other')", "select pg_drop_replication_slot('other')",
			"other slots", engine.Weak},
	}
	for _, way := range ways {
		a.mustExec(way.sql)
	}
	found := a.runDoctor(b.cfg.Listen)
	for _, way := range ways {
		a.mustExec(way.undo)
		if got := found[way.check]; got.Grade != way.grade || got.Do == "" {
			t.Errorf("%s: %+v", way.name, got)
		}
	}
	onlyGood(t, a.runDoctor(b.cfg.Listen), "partner")

	// A setting that is in the files but not in effect.
	pending := func(want engine.Grade) {
		t.Helper()
		a.mustExec("select pg_reload_conf()")
		eventually(t, "restart pending is "+string(want), func() error {
			if got := a.runDoctor(b.cfg.Listen)["restart pending"]; got.Grade != want {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
	}
	a.mustExec("alter system set max_files_per_process = 2000")
	pending(engine.Weak)
	a.mustExec("alter system reset max_files_per_process")
	pending("")
}

// disableChecksums makes a new database depend on wal_log_hints for pg_rewind. PostgreSQL 18 has checksums by default.
func (h *host) disableChecksums() {
	h.t.Helper()
	control, err := h.inst.ReadControl(h.t.Context(), h.cfg.DataDir)
	if err == nil && control.Rewindable {
		_, err = h.inst.Output(h.t.Context(), "pg_checksums", "--disable", "--no-sync", h.cfg.DataDir)
	}
	check(h.t, err)
}

// TestDoctorFindsSettings breaks the settings that a server reads at startup.
func TestDoctorFindsSettings(t *testing.T) {
	startLongTest(t)
	for settings, want := range map[string]map[string]engine.Grade{
		`wal_level = minimal
			max_wal_senders = 0`: {"wal_level": engine.Bad},
		`wal_level = logical
			synchronous_standby_names = ''`: {"wal_level": engine.Good, "synchronous standbys": ""},
		`max_wal_senders = 1
			max_replication_slots = 0
			superuser_reserved_connections = 2
			max_slot_wal_keep_size = -1
			hot_standby = off
			wal_log_hints = off
			fsync = off
			full_page_writes = off
			archive_mode = on
			synchronous_commit = local`: {
			"max_wal_senders": engine.Bad, "max_replication_slots": engine.Bad, "superuser_reserved_connections": engine.Weak,
			"max_slot_wal_keep_size": engine.Weak, "hot_standby": engine.Weak, "rewind": engine.Weak, "fsync": engine.Bad,
			"full_page_writes": engine.Bad, "archive_mode": engine.Weak, "durability": engine.Weak,
		},
	} {
		a, _ := newHosts(t)
		a.disableChecksums()
		check(t, appendText(a.inst.Path("postgresql.conf"), settings+"\n"))
		for _, runs := range []bool{false, true} {
			if runs {
				a.startedByHand()
			}
			found := a.runDoctor("")
			for name, grade := range want {
				if runs || name != "durability" { // Only a running server reports this.
					wantGrade(t, found, name, grade)
				}
			}
		}
	}
}

// TestDoctorFix checks that --fix and a restart make an unprepared server ready to be cloned, and that a dry run
// changes nothing.
func TestDoctorFix(t *testing.T) {
	startLongTest(t)
	base := newBase(t)
	a, b := newDebian(t, base, "a", "max_wal_senders = 1\n"), newDebian(t, base, "b", "")
	check(t, os.WriteFile(filepath.Join(a.etc, "start.conf"), []byte("# comment\nauto\n"), 0o644))
	hba := filepath.Join(a.etc, "pg_hba.conf")
	check(t, os.WriteFile(hba, []byte("local all postgres peer\nhost postgres postgres 127.0.0.1/32 trust\n"), 0o640))
	a.mustExec("select pg_reload_conf()")
	check(t, os.Remove(a.cfg.ReplicationPassfile))
	before := readFiles(t, a.etc)

	partner := b.cfg.Listen
	eventually(t, "the reload", func() error {
		if a.runDoctor(partner)["local replication"].Grade != engine.Bad {
			return errors.New("not reloaded yet")
		}
		return nil
	})
	found := a.runDoctor(partner)
	for _, name := range []string{"max_wal_senders", "replication role", "replication_passfile", "pg_hba.conf", "adoption",
		"local replication"} {
		wantGrade(t, found, name, engine.Bad)
	}
	for _, name := range []string{"rewind", "other starters"} {
		wantGrade(t, found, name, engine.Weak)
	}

	would := a.applyFixes(partner, true)
	sameFiles(t, before, readFiles(t, a.etc))
	if filesys.Exists(a.cfg.ReplicationPassfile) {
		t.Error("a dry run created the password file")
	}
	did := a.applyFixes(partner, false)
	if len(would) != len(did) || len(did) < 9 {
		t.Errorf("%d fixes were planned, %d applied: %+v", len(would), len(did), did)
	}
	for i, m := range did {
		if m.Err != nil || m.What != would[i].What {
			t.Errorf("%+v", m)
		}
	}
	kept, err := os.ReadFile(hba + doctor.HbaKept)
	if err != nil || string(kept) != before["pg_hba.conf"] {
		t.Errorf("the pg_hba.conf backup: %q, %v", kept, err)
	}

	a.ctl(t, "restart")
	after := a.runDoctor(partner)
	delete(after, "partner") // It has no such role yet.
	onlyGood(t, after)
	if again := a.applyFixes(partner, false); len(again) != 0 {
		t.Errorf("fixes were applied again: %+v", again)
	}

	secret, err := os.ReadFile(a.cfg.ReplicationPassfile)
	check(t, err)
	check(t, os.WriteFile(b.cfg.ReplicationPassfile, secret, 0o600))
	wantGrade(t, b.runDoctor(a.cfg.Listen), "system identifier", engine.Bad)
	b.ctl(t, "stop")
	check(t, os.RemoveAll(b.cfg.DataDir))
	onlyGood(t, b.runDoctor(a.cfg.Listen))
	a.becomePrimary(b.host)
	b.becomeMirror(a.host)
	onlyGood(t, a.runDoctor(b.cfg.Listen))
	onlyGood(t, b.runDoctor(a.cfg.Listen))
}

// TestDoctorTwice checks that --fix is idempotent and reports fixes that have no effect.
func TestDoctorTwice(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	check(t, appendText(a.inst.Path("postgresql.conf"), "max_wal_senders = 1\nmax_slot_wal_keep_size = -1\n"))
	hba, err := os.ReadFile(a.inst.Path("pg_hba.conf"))
	check(t, err)
	refuses := append([]byte("local replication all reject\n"), hba...)
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), refuses, 0o600))
	a.startedByHand()
	outcomes := func() map[bool][]string {
		reported := map[bool][]string{}
		for _, m := range a.applyFixes(b.cfg.Listen, false) {
			t.Logf("%s: %s: %v", m.What, m.How, m.Err)
			reported[m.Err == nil] = append(reported[m.Err == nil], m.What)
			if m.Err != nil && !strings.Contains(m.Err.Error(), "an earlier line of "+a.inst.Path("pg_hba.conf")) {
				t.Errorf("%s: %v", m.What, m.Err)
			}
		}
		return reported
	}
	var before map[string]string
	for i := range 3 {
		reported := outcomes()
		if len(reported[false]) != 1 || i > 0 && len(reported[true]) != 0 {
			t.Errorf("run %d did %q, and failed at %q", i+1, reported[true], reported[false])
		}
		after := readFiles(t, a.cfg.DataDir)
		if i > 0 {
			for _, name := range []string{"pg_hba.conf", doctor.NeedsName, "postgresql.conf"} {
				if before[name] != after[name] {
					t.Errorf("%s was %q, and is %q", name, before[name], after[name])
				}
			}
		}
		before = after
	}
	// A bad value in the file is changed in place, and an override elsewhere is reported.
	check(t, appendText(a.inst.Path(doctor.NeedsName), "max_wal_senders = 1 # mine\nwork_mem = '8MB'\n"))
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), hba, 0o600))
	a.mustExec("select pg_reload_conf()")
	eventually(t, "repaired", func() error {
		for _, m := range a.applyFixes("", false) {
			if m.Err != nil {
				return m.Err
			}
		}
		return nil
	})
	text, err := os.ReadFile(a.inst.Path(doctor.NeedsName))
	check(t, err)
	if strings.Count(string(text), "max_wal_senders") != 1 || !strings.Contains(string(text), "work_mem = '8MB'") {
		t.Errorf("%s", text)
	}
	check(t, appendText(a.inst.Path("postgresql.conf"), "max_wal_senders = 2\n"))
	for _, m := range a.applyFixes("", false) {
		if m.Err == nil || !strings.Contains(m.Err.Error(), "max_wal_senders has no effect") {
			t.Errorf("overridden: %+v", m)
		}
	}
}

// TestDoctorAdopted checks that --fix can be repeated on a primary that was adopted before the fixes took effect.
func TestDoctorAdopted(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.disableChecksums()
	a.startedByHand()
	if did := a.applyFixes(b.cfg.Listen, false); len(did) == 0 {
		t.Error("no setting needed a fix")
	}
	a.becomePrimary(b)
	for _, m := range a.applyFixes(b.cfg.Listen, false) {
		t.Errorf("repeated: %+v", m)
	}
}

// TestDoctorFiles covers the checks that need no running server.
func TestDoctorFiles(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	a.cfg.ReplicationPassfile = filepath.Join(a.cfg.SocketDir, "pass")
	wantGrade(t, a.runDoctor(""), "replication_passfile", engine.Bad)
	check(t, os.WriteFile(a.cfg.ReplicationPassfile, []byte("*:*:*:*:x\n"), 0o644))
	wantGrade(t, a.runDoctor(""), "replication_passfile", engine.Bad)
	for _, m := range a.applyFixes("", false) {
		if m.Err != nil {
			t.Error(m)
		}
	}
	wantGrade(t, a.runDoctor(""), "replication_passfile", engine.Good)

	a.cfg.SocketDir += "/elsewhere"
	wantGrade(t, a.runDoctor(""), "socket directory", engine.Bad)
	a.applyFixes("", false)
	wantGrade(t, a.runDoctor(""), "socket directory", engine.Good)

	check(t, appendText(a.inst.Path("postgresql.conf"), "work_mem = 'many\n"))
	wantGrade(t, a.runDoctor(""), "configuration file", engine.Bad)
	a.cfg.ConfigFile = "/nowhere/postgresql.conf"
	wantGrade(t, a.runDoctor(""), "configuration file", engine.Bad)
	check(t, os.WriteFile(a.inst.Path("PG_VERSION"), []byte("11\n"), 0o600))
	wantGrade(t, a.runDoctor(""), "programs", engine.Bad)
}

// TestDoctorPartner checks that a connection attempt detects a wrong password and an unknown host.
func TestDoctorPartner(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.startedByHand("wal_log_hints = on", "max_slot_wal_keep_size = '1GB'")
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all peer\nlocal replication all peer\n"+
		"host all postgres 127.0.0.1/32 trust\nhost all,replication witness_replication all scram-sha-256\n"), 0o600))
	secret, err := sqlconn.ScramSecret("right")
	check(t, err)
	a.mustExec("alter role witness_replication password '" + secret + "'")
	a.mustExec("select pg_reload_conf()")
	b.cfg.ReplicationPassfile = filepath.Join(b.cfg.SocketDir, "pass")
	for password, want := range map[string]engine.Grade{"right": engine.Good, "wrong": engine.Bad} {
		check(t, os.WriteFile(b.cfg.ReplicationPassfile, []byte("*:*:*:*:"+password+"\n"), 0o600))
		check(t, os.Chown(b.cfg.ReplicationPassfile, b.user.UID, b.user.GID))
		eventually(t, password+" password", func() error {
			if got := b.runDoctor(a.cfg.Listen)["partner"]; got.Grade != want {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
	}
	// A primary that has no rule for a new mirror yet.
	check(t, os.WriteFile(a.inst.Path("pg_hba.conf"), []byte("local all all peer\nlocal replication all peer\n"), 0o600))
	a.mustExec("select pg_reload_conf()")
	eventually(t, "the command for the partner", func() error {
		if got := b.runDoctor(a.cfg.Listen)["partner"]; !strings.HasSuffix(got.Do, "doctor --fix --partner "+b.cfg.Listen) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	wantGrade(t, b.runDoctor(a.cfg.Listen), "space for a clone", engine.Good)
	wantGrade(t, b.runDoctor(testenv.AddressFor(t)), "partner", engine.Weak)
	wantGrade(t, a.runDoctor("256.1.1.1:5432"), "pg_hba.conf", engine.Bad)
}
