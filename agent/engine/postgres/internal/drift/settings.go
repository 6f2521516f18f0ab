//go:build linux

package drift

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/shell"
)

// servingSettings lists the settings that affect clients. It omits those that the agent manages, that must differ
// (addresses, paths, logs) or that depend on hardware.
func servingSettings() []string {
	return []string{
		"archive_library", "archive_mode", "array_nulls", "authentication_timeout", "autovacuum", "backslash_quote",
		"bytea_output", "check_function_bodies", "client_connection_check_interval", "datestyle", "db_user_namespace",
		"default_table_access_method", "default_tablespace", "default_text_search_config", "default_toast_compression",
		"default_transaction_deferrable", "default_transaction_isolation", "default_transaction_read_only",
		"dynamic_library_path", "event_triggers", "extension_control_path", "extra_float_digits", "gss_accept_delegation",
		"idle_in_transaction_session_timeout", "idle_session_timeout", "intervalstyle", "krb_caseins_users", "lc_monetary",
		"lc_numeric", "lc_time", "lo_compat_privileges", "local_preload_libraries", "lock_timeout",
		"max_pred_locks_per_transaction", "password_encryption", "quote_all_identifiers", "reserved_connections",
		"row_security", "search_path", "session_preload_libraries", "session_replication_role", "shared_preload_libraries",
		"ssl", "ssl_ciphers", "ssl_ecdh_curve", "ssl_groups", "ssl_max_protocol_version", "ssl_min_protocol_version",
		"ssl_tls13_ciphers", "standard_conforming_strings", "statement_timeout", "superuser_reserved_connections",
		"synchronize_seqscans", "synchronous_commit", "temp_file_limit", "temp_tablespaces", "timezone",
		"timezone_abbreviations", "transaction_timeout", "transform_null_equals", "wal_level", "xmlbinary", "xmloption",
	}
}

// secretSettings lists settings that may hold a password or key. Custom settings may too.
func secretSettings() []string {
	return []string{"archive_command", "ssl_passphrase_command"}
}

// standbyNeeds lists the settings that must be at least as high on a standby as on its primary.
func standbyNeeds() []string {
	return []string{"max_connections", "max_locks_per_transaction", "max_prepared_transactions", "max_wal_senders",
		"max_worker_processes"}
}

// memorySettings lists the settings that depend on the host's memory.
func memorySettings() []string {
	return []string{"effective_cache_size", "maintenance_work_mem", "shared_buffers", "work_mem"}
}

// compareSettings compares the values in effect, because a promotion does not restart the server.
func compareSettings(serves, follows Description) []Difference {
	if serves.Settings == nil || follows.Settings == nil {
		return nil
	}
	var all []Difference
	for _, name := range slices.Sorted(maps.Keys(union(serves.Settings, follows.Settings))) {
		want, known := serves.Settings[name]
		have, here := follows.Settings[name]
		switch {
		case !pgconf.PlainName(name): // Not a valid name, and unsafe in a command.
		case slices.Contains(standbyNeeds(), name):
			all = append(all, higherOf(name, serves, follows)...)
		case slices.Contains(memorySettings(), name):
			all = append(all, lessMemory(name, serves, follows)...)
		case known && here && equivalentValues(name, want.Now, have.Now):
		case want.Unmasked != "" && want.Unmasked == have.Unmasked:
		case known != here && !strings.Contains(name, "."): // another version, or an older agent
		default:
			all = append(all, otherValue(name, want, have, known, serves, follows))
		}
	}
	return all
}

func otherValue(name string, want, have SettingValue, known bool, serves, follows Description) Difference {
	d := Difference{Name: name, Code: warning.SettingDiffers.Code, Host: follows.Host}
	if name == "ssl" && want.Now == "on" {
		d.Code = warning.ClientsLockedOut.Code // This locks out clients that use sslmode=require or hostssl rules.
	}
	place := follows.Place
	if !known && have.Digest { // Suggest adding it on the host that lacks it.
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

// missingPackages returns the command that installs missing preload libraries, or "".
func missingPackages(list string, serves, follows Description) string {
	var packages []string
	for _, file := range librariesIn(list) {
		for _, need := range serves.Needs {
			if need.File == file && need.Package != "" && !slices.Contains(follows.Installed, file) &&
				!slices.Contains(packages, shell.Quote(need.Package)) {
				packages = append(packages, shell.Quote(need.Package))
			}
		}
	}
	if len(packages) == 0 {
		return ""
	}
	return "apt-get install -y " + strings.Join(packages, " ")
}

// librariesIn returns the files that a list of libraries names.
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

// equivalentValues reports whether two spellings mean the same value.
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

// canonicalZone maps the aliases of UTC to one name.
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

// suffix returns the unit to append in a configuration file. Block units such as "8kB" are not valid there.
func (v SettingValue) suffix() string {
	if v.Unit == "" || v.Unit[0] >= '0' && v.Unit[0] <= '9' || v.Now == "-1" || v.Now == "0" {
		return ""
	}
	return v.Unit
}

// higherOf reports a setting that the agent raises at start because the standby's value is below the primary's.
func higherOf(name string, serves, follows Description) []Difference {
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
	return []Difference{{
		Name: name, minor: true, command: follows.Place.Set(name, have.File, want.Now), Host: follows.Host,
		What: fmt.Sprintf("%s is %d on %s and %d in the files of %s, which the agent starts with the higher one, %d: a "+
			"standby cannot run with a lower value than its primary", name, need, serves.Host, own, follows.Host, need),
	}}
}

// lessMemory reports a memory setting that is at least four times lower on the mirror. Hosts need not be equal.
func lessMemory(name string, serves, follows Description) []Difference {
	want, have := serves.Settings[name], follows.Settings[name]
	there, err := strconv.Atoi(want.Now)
	here, errHere := strconv.Atoi(have.Now)
	if err != nil || errHere != nil || here <= 0 || there < 4*here || want.Unit != have.Unit {
		return nil
	}
	return []Difference{{
		Name: name, minor: true, command: follows.Place.Set(name, have.File, want.Now), Host: follows.Host,
		remedy: "if the host has that much memory, raise it",
		What: fmt.Sprintf("%s is %d times as much on %s as on %s: after a failover clients may be slower", name, there/here,
			serves.Host, follows.Host),
	}}
}

// waitForRestart returns the names of the settings that await a restart.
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
