//go:build linux

package settings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Shared settings come from administrators of the witness, who need not administer the hosts. A setting that runs a
// program, loads code or names a file would escalate their privileges. Settings that the agent manages, or that would
// void the pair's guarantees, are refused too.

// hostSettings maps refused setting names to the reason. It is based on the documentation of PostgreSQL 15 to 18.
func hostSettings() map[string]string {
	const (
		code   = "it loads code into the server"
		file   = "it names files on the host"
		loss   = "acknowledged commits could be lost with it"
		agents = "the agent manages it"
	)
	list := map[string]string{
		"jit_provider": code, "dynamic_library_path": code, "extension_control_path": code,
		"allow_alter_system": "it would keep this command from undoing the change",
		"log_filename":       file, "log_file_mode": file, "log_destination": file, "logging_collector": file,
		"event_source": file, "stats_temp_directory": file, "hba_file": file, "ident_file": file,
		"fsync": loss, "full_page_writes": loss, "synchronous_commit": loss, "wal_sync_method": loss, "wal_level": loss,
		"data_sync_retry": loss, "recovery_init_sync_method": loss,
		"max_wal_senders": agents, "max_replication_slots": agents, "synchronized_standby_slots": agents,
		"sync_replication_slots": agents,
	}
	for _, name := range pgconf.ManagedSettings() {
		list[name] = agents
	}
	return list
}

// refusedSuffixes returns name suffixes that are refused in every release, including unknown ones.
func refusedSuffixes() map[string]string {
	return map[string]string{
		"_command": "it runs programs on the host", "_library": "it loads code into the server",
		"_libraries": "it loads code into the server", "_file": "it names files on the host",
		"_keyfile": "it names files on the host", "_dir": "it names files on the host",
		"_directory": "it names files on the host", "_directories": "it names files on the host",
	}
}

// refusedCategories returns the pg_settings categories that are refused entirely.
func refusedCategories() map[string]string {
	return map[string]string{
		"File Locations":                                         "it names files on the host",
		"Developer Options":                                      "it is for developers of PostgreSQL, and can damage data",
		"Write-Ahead Log / Archive Recovery":                     "the agent manages it",
		"Write-Ahead Log / Recovery Target":                      "the agent manages it",
		"Connections and Authentication / SSL":                   "it is about keys and certificates; each host has its own",
		"Preset Options":                                         "it is read-only",
		"Client Connection Defaults / Shared Library Preloading": "it loads code into the server",
	}
}

// knownExtensions lists extensions whose settings are harmless. Those of others, such as procedural languages, may run
// code.
func knownExtensions() []string {
	return []string{"auto_explain", "pg_stat_statements", "pg_trgm", "pg_prewarm"}
}

// screenSettings returns the settings that the agent allows, and a reason for each of the others.
func (s *Applier) screenSettings(
	ask sqlconn.BoundQueryFunc, want []engine.Setting,
) (passed []engine.Setting, refused []string, err error) {
	if len(want) == 0 {
		return nil, nil, nil
	}
	rows, err := ask("select name, category from pg_settings")
	if err != nil {
		return nil, nil, err
	}
	categories := map[string]string{}
	for _, row := range rows {
		categories[strings.ToLower(row.Text(0))] = row.Text(1)
	}
	for _, one := range want {
		var why string
		switch name := strings.ToLower(one.Name); {
		case listSetting(name) && parseList(name, one.Value) == nil:
			why = "the list's syntax is invalid; separate names by commas, and put unusual ones in double quotes"
		case name == PreloadSetting:
			why, err = s.refusedPreload(ask, one.Value)
		case name == ArchiveSetting:
			why, err = refusedArchiveMode(ask, one.Value)
		default:
			why = RefusedSetting(name, categories)
		}
		if err != nil {
			return nil, nil, err
		}
		if why != "" {
			refused = append(refused, one.Name+": "+why)
		} else {
			passed = append(passed, one)
		}
	}
	return passed, refused, nil
}

// RefusedSetting returns why a setting is refused, or "". name must be in lower case.
func RefusedSetting(name string, categories map[string]string) string {
	const own = "; set it in each host's own configuration if you mean it"
	if extension, _, custom := strings.Cut(name, "."); custom {
		if !slices.Contains(knownExtensions(), extension) {
			return fmt.Sprintf("the agent cannot verify that settings of %s are safe", extension) + own
		}
		return ""
	}
	if why := hostSettings()[name]; why != "" {
		return why + own
	}
	for end, why := range refusedSuffixes() {
		if strings.HasSuffix(name, end) {
			return why + own
		}
	}
	category, known := categories[name]
	if !known {
		return "PostgreSQL has no such setting"
	}
	if why := refusedCategories()[category]; why != "" {
		return why + own
	}
	return ""
}
