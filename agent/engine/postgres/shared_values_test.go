//go:build linux

package postgres

import (
	"encoding/json"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
)

// TestSharedPreloadAndArchive: both settings are accepted exactly when the server would start and archive with them.
func TestSharedPreloadAndArchive(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	s := a.Sharing()
	defer s.Close()
	var revision uint64
	set := func(settings ...engine.Setting) engine.SharedState {
		revision++
		return a.applyShared(s, engine.Shared{Revision: revision, Settings: settings})
	}
	a.mustExec("alter system set shared_preload_libraries = auto_explain")
	for _, refused := range []struct{ name, value, why string }{
		{settings.PreloadSetting, "auto_explain,pg_stat_statement", "pg_stat_statement.so is not installed"},
		{settings.PreloadSetting, "auto_explain,../lib/pg_stat_statements", "not the plain name"},
		{settings.PreloadSetting, "auto_explain,", "syntax is invalid"},
		{settings.PreloadSetting, "pg_stat_statements", "own configuration preloads auto_explain"},
		{settings.PreloadSetting, "auto_explain,auth_delay", "add it to allowed_libraries"},
		{settings.PreloadSetting, "", "use --unset"},
		{settings.ArchiveSetting, "on", "no archive_command"},
		{settings.ArchiveSetting, "always", "only on and off"},
	} {
		wantTexts(t, refused.value, set(engine.Setting{Name: refused.name, Value: refused.value}).Refused, refused.why)
	}

	a.mustExec("alter system set archive_command = 'true'")
	archive := engine.Setting{Name: settings.ArchiveSetting, Value: "on"}
	wantTexts(t, "refuses", set(archive,
		engine.Setting{Name: settings.PreloadSetting, Value: "auto_explain,pg_trgm"}).Refused)
	state := set(archive, engine.Setting{Name: settings.PreloadSetting, Value: "auto_explain,pg_stat_statements"})
	wantTexts(t, "refuses", state.Refused)
	wantTexts(t, "waits", state.RestartPending, settings.ArchiveSetting, settings.PreloadSetting)
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	// A library that has been uninstalled must not prevent the start, and a stopped server accepts no unchecked one.
	check(t, appendLine(a.inst.Path("postgresql.auto.conf"),
		"shared_preload_libraries = 'auto_explain, uninstalled, pg_stat_statements'"))
	unchecked := []engine.Setting{archive, {Name: settings.PreloadSetting, Value: "auto_explain,auth_delay"}}
	if _, err := s.Apply(t.Context(), &engine.Shared{Settings: unchecked}); err == nil {
		t.Error("a stopped server has applied settings")
	}
	a.becomePrimary(b)
	if got := a.settingValue(settings.PreloadSetting) + " " +
		a.settingValue(settings.ArchiveSetting); got != "auto_explain,pg_stat_statements on" {
		t.Errorf("after the restart: %s", got)
	}

	// An existing rule of the host has the requested effect.
	rule := "host app app 10.0.0.0/8 scram-sha-256"
	check(t, appendLine(a.inst.Path("pg_hba.conf"), rule))
	state = a.applyShared(s, engine.Shared{Revision: revision + 1, Logins: []string{rule, "host app app 10.1.0.0/16 md5"}})
	wantTexts(t, "without effect", state.WithoutEffect, "10.1.0.0/16 md5")
}

// After "pair restart" the new mirror may still hold a description from before its partner's restart.
func TestOutdatedPartnerDescription(t *testing.T) {
	for _, outdated := range []bool{false, true} {
		text, err := json.Marshal(drift.Description{Mirror: outdated, Settings: map[string]drift.SettingValue{
			"shared_buffers": {Now: "1", Next: "2", Pending: true, Restart: true},
		}})
		check(t, err)
		pending := 0
		for _, d := range drift.FindDifferences(drift.Description{Mirror: true},
			engine.Partner{Pair: "p", Host: "b", Description: text}) {
			if d.Code == "restart_pending" && d.Host == "" { // witnessctl has no certificate on a database host.
				pending++
			}
		}
		if (pending == 0) != outdated {
			t.Errorf("outdated %v: %d pending restarts", outdated, pending)
		}
	}
}

// The mirror that "pair restart" promotes had reported that its primary waits for a restart.
func TestPromotionDropsRestartWarning(t *testing.T) {
	left := dropRestartWarnings([]engine.Warning{{Code: "restart_pending"}, {Code: "saved_data"}})
	if len(left) != 1 || left[0].Code != "saved_data" {
		t.Errorf("left %+v", left)
	}
}

func TestDryRunListsEveryRefusal(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	s := a.Sharing()
	defer s.Close()
	result := a.checkShared(s, engine.Shared{
		Settings: []engine.Setting{{Name: "work_mem2", Value: "1"}, {Name: "work_mem", Value: "much"}},
		Logins:   []string{"host all", "host all all 10.0.0.0/99 md5"},
	})
	wantTexts(t, "refuses", result.Refused, "no such setting", "not a pg_hba.conf rule", "work_mem: PostgreSQL says",
		"length of the mask")
}
