//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
)

func (h *host) applyShared(s engine.Sharing, want engine.Shared) engine.SharedState {
	h.t.Helper()
	state, err := s.Apply(timeoutContext(h.t, eventTimeout), &want)
	check(h.t, err)
	return state
}

func (h *host) settingValue(name string) string {
	h.t.Helper()
	return h.newClient().queryValue("select current_setting('" + name + "')")
}

func wantTexts(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	ok := len(got) == len(want)
	for i := range want {
		ok = ok && strings.Contains(got[i], want[i])
	}
	if !ok {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

// TestShared checks that shared settings take effect on primary and mirror, and leave no trace when they are
// unset.
func TestShared(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	b.becomeMirror(a)
	a.mustExec("alter system set work_mem to '5MB'")
	before, err := os.ReadFile(filepath.Join(a.cfg.DataDir, "pg_hba.conf"))
	check(t, err)
	for _, h := range []*host{a, b} {
		s := h.Sharing()
		defer s.Close()
		rule := "host app app 10.0.0.0/8 scram-sha-256"
		state := h.applyShared(s, engine.Shared{Revision: 3, Logins: []string{rule}, Settings: []engine.Setting{
			{Name: "max_connections", Value: "123"}, {Name: "search_path", Value: `app, "$user"`},
			{Name: "TimeZone", Value: "Europe/Berlin"}, {Name: "work_mem", Value: "64MB"},
		}})
		wantTexts(t, h.name+" refuses", state.Refused)
		wantTexts(t, h.name+" waits", state.RestartPending, "max_connections")
		if got := h.settingValue("work_mem") + h.settingValue("TimeZone") +
			h.settingValue("search_path"); got != `64MBEurope/Berlinapp, "$user"` {
			t.Errorf("%s: effective value is %s", h.name, got)
		}
		if hba, err := os.ReadFile(filepath.Join(h.cfg.DataDir, "pg_hba.conf")); err != nil ||
			!strings.HasSuffix(string(hba), rule+" "+pgconf.SharedMark+"\n") {
			t.Errorf("%s: %v, pg_hba.conf is\n%s", h.name, err, hba)
		}

		// If one entry is refused, none is applied.
		state = h.applyShared(s, engine.Shared{Revision: 4, Logins: []string{rule, "host app app 10.0.0.0/99 md5"},
			Settings: []engine.Setting{{Name: "work_mem", Value: "1MB"}}})
		wantTexts(t, h.name+" refuses", state.Refused, "PostgreSQL says: invalid CIDR mask")
		state = h.applyShared(s, engine.Shared{Revision: 5,
			Settings: []engine.Setting{{Name: "work_mem", Value: "1MB"}, {Name: "work_mem2"}}})
		wantTexts(t, h.name+" refuses", state.Refused, "work_mem2: PostgreSQL has no such setting")
		state = h.applyShared(s, engine.Shared{Revision: 6, Settings: []engine.Setting{{Name: "autovacuum", Value: "off"},
			{Name: "work_mem", Value: "much"}}})
		wantTexts(t, h.name+" refuses", state.Refused,
			`work_mem: PostgreSQL says: invalid value for parameter "work_mem": "much"`)
		if got := h.settingValue("work_mem") + h.settingValue("autovacuum"); got != "64MBon" {
			t.Errorf("%s: after a refusal %s is in force", h.name, got)
		}

		state = h.applyShared(s, engine.Shared{Revision: 7})
		wantTexts(t, h.name+" waits", state.RestartPending)
		if hba, err := os.ReadFile(filepath.Join(h.cfg.DataDir, "pg_hba.conf")); err != nil || string(hba) != string(before) {
			t.Errorf("%s: %v, pg_hba.conf was\n%s\nand is\n%s", h.name, err, before, hba)
		}
	}
	// The administrator's own value is back.
	if got := a.settingValue("work_mem"); got != "5MB" {
		t.Errorf("work_mem is %s", got)
	}
}

// TestSharedStopped checks that a shared setting that prevents a start can be reverted.
func TestSharedStopped(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	s := a.Sharing()
	defer s.Close()
	state := a.applyShared(s, engine.Shared{Pair: "p", Revision: 1,
		Settings: []engine.Setting{{Name: "huge_pages", Value: "on"}}})
	wantTexts(t, "refuses", state.Refused)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	if err := a.becomeStandby(timeoutContext(t, eventTimeout)); err == nil {
		t.Fatal("the server starts despite the setting")
	}
	if _, err := s.Apply(timeoutContext(t, eventTimeout), &engine.Shared{Pair: "p", Revision: 2}); err == nil {
		t.Error("no error for a stopped server")
	}
	a.becomePrimary(b)
}

// TestSharedFormerPair checks that a new pair does not remove a former pair's shared settings.
func TestSharedFormerPair(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	s := a.Sharing()
	defer s.Close()
	rule := "host app app 10.0.0.0/8 scram-sha-256"
	a.applyShared(s, engine.Shared{Pair: "old", Revision: 3, Logins: []string{rule},
		Settings: []engine.Setting{{Name: "work_mem", Value: "64MB"}}})
	for revision := range uint64(2) {
		a.applyShared(s, engine.Shared{Pair: "new", Revision: revision + 1})
		hba, err := os.ReadFile(a.inst.Path("pg_hba.conf"))
		check(t, err)
		if got := a.settingValue("work_mem"); got != "64MB" || !strings.HasSuffix(string(hba), rule+"\n") {
			t.Errorf("work_mem is %s, and pg_hba.conf\n%s", got, hba)
		}
	}
	a.applyShared(s, engine.Shared{Pair: "new", Revision: 3, Settings: []engine.Setting{{Name: "work_mem", Value: "1MB"}}})
	a.applyShared(s, engine.Shared{Pair: "new", Revision: 4})
	if got := a.settingValue("work_mem"); got != "64MB" {
		t.Errorf("after it was unset work_mem is %s", got)
	}
}

// TestSharedWithoutEffect checks that overridden settings and rules are reported.
func TestSharedWithoutEffect(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	a.newClient().mustExec("set synchronous_commit to local; alter role all set work_mem to '7MB'")
	hba := filepath.Join(a.cfg.DataDir, "pg_hba.conf")
	text, err := os.ReadFile(hba)
	check(t, err)
	check(t, os.WriteFile(hba, append([]byte("host all all 10.0.0.0/8 reject\n"), text...), 0o600))
	s := a.Sharing()
	defer s.Close()
	state := a.applyShared(s, engine.Shared{Revision: 1, Settings: []engine.Setting{{Name: "work_mem", Value: "64MB"}},
		Logins: []string{"host app app 10.1.0.0/16 scram-sha-256", "host app app 11.0.0.0/8 md5"}})
	wantTexts(t, "refuses", state.Refused)
	wantTexts(t, "without effect", state.WithoutEffect, "work_mem is 7MB in every database for every role",
		`pg_hba.conf rule "host app app 10.1.0.0/16 scram-sha-256": line 1 of `)
}

// TestRefusedSettings checks that no setting that gives control of the host is accepted. If a new PostgreSQL
// release fails this test, review the new setting and list it.
func TestRefusedSettings(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	categories := map[string]string{}
	for line := range strings.SplitSeq(a.queryValue(
		"select string_agg(lower(name) || '|' || category, ';') from pg_settings"),
		";") {
		name, category, _ := strings.Cut(line, "|")
		categories[name] = category
	}
	if len(categories) < 300 {
		t.Fatalf("PostgreSQL has %d settings", len(categories))
	}
	for name := range strings.FieldsSeq(`archive_command restore_command archive_cleanup_command recovery_end_command
		ssl_passphrase_command archive_library shared_preload_libraries session_preload_libraries local_preload_libraries
		jit_provider dynamic_library_path data_directory hba_file ident_file config_file external_pid_file log_directory
		log_filename krb_server_keyfile ssl_key_file ssl_cert_file unix_socket_directories
		allow_system_table_mods zero_damaged_pages synchronous_standby_names synchronous_commit fsync full_page_writes
		primary_conninfo primary_slot_name listen_addresses port hot_standby recovery_target recovery_target_action
		restart_after_crash plperl.on_init pltcl.start_proc session.x`) {
		if settings.RefusedSetting(name, categories) == "" {
			t.Errorf("%s is accepted", name)
		}
	}
	for name := range strings.FieldsSeq(`work_mem shared_buffers max_connections max_worker_processes max_wal_size
		statement_timeout log_min_duration_statement timezone pg_stat_statements.max autovacuum wal_keep_size`) {
		if why := settings.RefusedSetting(name, categories); why != "" {
			t.Errorf("%s is refused: %s", name, why)
		}
	}
	for name := range categories {
		if settings.RefusedSetting(name, categories) == "" &&
			slices.ContainsFunc([]string{"command", "librar", "file", "path", "direct"},
				func(part string) bool { return strings.Contains(name, part) }) && !slices.Contains([]string{"search_path",
			"log_temp_files", "max_files_per_process", "temp_file_limit", "log_replication_commands",
			"file_extend_method", "file_copy_method"}, name) {
			t.Errorf("%s is accepted, but its name suggests programs or files", name)
		}
	}
}
