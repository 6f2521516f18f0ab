//go:build linux

package drift

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
)

// servingSettings decide whether and how clients are served. What the agent sets, what must differ (addresses, paths,
// logs) and what goes by the host's hardware is not among them.
func servingSettings() []string {
	return []string{
		"archive_library", "archive_mode", "array_nulls", "authentication_timeout", "autovacuum", "backslash_quote",
		"bytea_output", "check_function_bodies", "client_connection_check_interval", "datestyle", "db_user_namespace",
		"default_table_access_method", "default_tablespace", "default_text_search_config", "default_toast_compression",
		"default_transaction_deferrable", "default_transaction_isolation", "default_transaction_read_only",
		"dynamic_library_path", "event_triggers", "extra_float_digits", "gss_accept_delegation",
		"idle_in_transaction_session_timeout", "idle_session_timeout", "intervalstyle", "krb_caseins_users", "lc_monetary",
		"lc_numeric", "lc_time", "lo_compat_privileges", "local_preload_libraries", "lock_timeout",
		"max_pred_locks_per_transaction", "password_encryption", "quote_all_identifiers", "reserved_connections",
		"row_security", "search_path", "session_preload_libraries", "session_replication_role", "shared_preload_libraries",
		"ssl", "ssl_ciphers", "ssl_ecdh_curve", "ssl_groups", "ssl_max_protocol_version", "ssl_min_protocol_version",
		"standard_conforming_strings", "statement_timeout", "superuser_reserved_connections", "synchronize_seqscans",
		"synchronous_commit", "temp_file_limit", "temp_tablespaces", "timezone", "timezone_abbreviations",
		"transaction_timeout", "transform_null_equals", "wal_level", "xmlbinary", "xmloption",
	}
}

// secretSettings may hold a password or a key, as may what extensions and applications name themselves.
func secretSettings() []string {
	return []string{"archive_command", "ssl_passphrase_command"}
}

// standbyNeeds are the settings of which a copy needs at least its primary's value.
func standbyNeeds() []string {
	return []string{"max_connections", "max_locks_per_transaction", "max_prepared_transactions", "max_wal_senders",
		"max_worker_processes"}
}

// memorySettings go by the host's memory.
func memorySettings() []string {
	return []string{"effective_cache_size", "maintenance_work_mem", "shared_buffers", "work_mem"}
}

// compareSettings goes by what is in force: a promotion restarts nothing.
func compareSettings(serves, follows Description) []difference {
	if serves.Settings == nil || follows.Settings == nil {
		return nil
	}
	var all []difference
	for _, name := range slices.Sorted(maps.Keys(union(serves.Settings, follows.Settings))) {
		want, known := serves.Settings[name]
		have, here := follows.Settings[name]
		switch {
		case !pgconf.PlainName(name): // No server has such a one, and it would stand in a command.
		case slices.Contains(standbyNeeds(), name):
			all = append(all, higherOf(name, serves, follows)...)
		case slices.Contains(memorySettings(), name):
			all = append(all, lessMemory(name, serves, follows)...)
		case known && here && equivalentValues(name, want.Now, have.Now):
		case known != here && !strings.Contains(name, "."): // another version, or an older agent
		default:
			all = append(all, otherValue(name, want, have, known, serves, follows))
		}
	}
	return all
}

func otherValue(name string, want, have SettingValue, known bool, serves, follows Description) difference {
	d := difference{Name: name, Code: "setting_differs", Host: follows.Host}
	if name == "ssl" && want.Now == "on" {
		d.Code = CodeLockedOut // Clients with sslmode=require, and those of hostssl rules.
	}
	place := follows.Place
	if !known && have.Digest { // Whoever lacks it shall have it.
		want, have, serves, follows = have, want, follows, serves
	}
	switch {
	case want.Digest || have.Digest:
		d.What = fmt.Sprintf("%s is not the same on %s and %s (its value stays on its host)", name, serves.Host, follows.Host)
		d.remedy = fmt.Sprintf("give %s in %s the value that it has in %s on %s", name, orConfig(have, follows),
			orConfig(want, serves), serves.Host)
		return d
	case !known:
		want.Now = ""
	}
	d.What = fmt.Sprintf("%s is %s on %s and %s on %s", name, displayValue(want), serves.Host, displayValue(have),
		follows.Host)
	d.command = place.Set(name, have.File, want.Now+want.suffix())
	if want.Restart || have.Restart {
		d.remedy = follows.thenRestart()
	} else {
		d.command += " && " + place.Reload()
	}
	if strings.HasSuffix(name, "_preload_libraries") {
		if missing := missingPackages(want.Now, serves, follows); missing != "" {
			d.command = missing + " && " + d.command
		}
	}
	return d
}

func orConfig(v SettingValue, d Description) string {
	if v.File != "" {
		return v.File
	}
	return d.Place.Config
}

// missingPackages installs what a server would not start without.
func missingPackages(list string, serves, follows Description) string {
	var packages []string
	for _, file := range librariesIn(list) {
		for _, need := range serves.Needs {
			if need.File == file && need.Package != "" && !slices.Contains(follows.Installed, file) &&
				!slices.Contains(packages, instance.ShellWord(need.Package)) {
				packages = append(packages, instance.ShellWord(need.Package))
			}
		}
	}
	if len(packages) == 0 {
		return ""
	}
	return "apt-get install -y " + strings.Join(packages, " ")
}

// librariesIn are the files that a list of libraries names.
func librariesIn(list string) []string {
	var files []string
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimPrefix(strings.Trim(item, ` "`), "$libdir/")
		if item != "" {
			files = append(files, strings.TrimSuffix(item, ".so")+".so")
		}
	}
	return files
}

// equivalentValues knows the names that mean one value.
func equivalentValues(name, a, b string) bool {
	switch name {
	case "timezone":
		return canonicalZone(a) == canonicalZone(b)
	case "datestyle":
		return dateStyle(a) == dateStyle(b)
	default:
		return a == b
	}
}

// canonicalZone is a time zone by one of its names.
func canonicalZone(name string) string {
	switch name = strings.ToUpper(name); strings.TrimPrefix(name, "ETC/") {
	case "UTC", "UCT", "UNIVERSAL", "ZULU", "GMT", "GMT0", "GMT+0", "GMT-0", "GREENWICH":
		return "UTC"
	default:
		return name
	}
}

func displayValue(v SettingValue) string {
	if v.Now == "" {
		return "empty"
	}
	return v.Now + v.suffix()
}

// suffix is the unit, where a file would take it; "8kB" is none.
func (v SettingValue) suffix() string {
	if v.Unit == "" || v.Unit[0] >= '0' && v.Unit[0] <= '9' || v.Now == "-1" || v.Now == "0" {
		return ""
	}
	return v.Unit
}

// higherOf says what a start of the agent makes of a setting that the copy's files have lower than its primary.
func higherOf(name string, serves, follows Description) []difference {
	want, have := serves.Settings[name], follows.Settings[name]
	reported := have.Now
	if have.Next != "" {
		reported = have.Next
	}
	need, err := strconv.Atoi(want.Now)
	own, errOwn := strconv.Atoi(reported)
	if err != nil || errOwn != nil || own >= need {
		return nil
	}
	return []difference{{
		Name: name, minor: true, command: follows.Place.Set(name, have.File, want.Now), Host: follows.Host,
		What: fmt.Sprintf("%s is %d on %s and %d in the files of %s, which the agent starts with the higher one, %d: "+
			"a copy does not run with less than its primary has", name, need, serves.Host, own, follows.Host, need),
	}}
}

// lessMemory names what makes clients slow after a failover. Hosts need not be equal, so half as much is no matter.
func lessMemory(name string, serves, follows Description) []difference {
	want, have := serves.Settings[name], follows.Settings[name]
	there, err := strconv.Atoi(want.Now)
	here, errHere := strconv.Atoi(have.Now)
	if err != nil || errHere != nil || here <= 0 || there < 4*here || want.Unit != have.Unit {
		return nil
	}
	return []difference{{
		Name: name, minor: true, command: follows.Place.Set(name, have.File, want.Now), Host: follows.Host,
		remedy: "if the host has that much memory, raise it",
		What: fmt.Sprintf("%s is %d times as much on %s as on %s: after a failover clients may be slower", name, there/here,
			serves.Host, follows.Host),
	}}
}

// waitForRestart are the settings that the files have otherwise than the server, which reads them at its start.
func (d Description) waitForRestart() []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(d.Settings)) {
		if d.Settings[name].Pending {
			names = append(names, name)
		}
	}
	return names
}

func union[V any](a, b map[string]V) map[string]V {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return all
}
