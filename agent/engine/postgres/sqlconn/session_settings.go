//go:build linux

package sqlconn

import (
	"maps"
)

// PortableSessionSettings fixes the settings that could make a statement of the agent fail, wait or answer in another
// format. A setting in the startup message takes precedence over the server's, the database's and the role's. Any role
// may set these, in every supported version. Logging stays as the administrator has configured it.
func PortableSessionSettings() map[string]string {
	return map[string]string{
		"role":        "none",
		"search_path": "pg_catalog",

		// A standby rejects serializable transactions.
		"default_transaction_isolation":  "read committed",
		"default_transaction_read_only":  "off",
		"default_transaction_deferrable": "off",
		"exit_on_error":                  "off",

		"statement_timeout":                   "0",
		"lock_timeout":                        "0",
		"idle_session_timeout":                "0",
		"idle_in_transaction_session_timeout": "0",
		"client_connection_check_interval":    "0",
		"post_auth_delay":                     "0",

		"client_encoding":             "UTF8",
		"client_min_messages":         "warning",
		"DateStyle":                   "ISO, MDY",
		"IntervalStyle":               "postgres",
		"TimeZone":                    "GMT", // The only zone that needs no file.
		"lc_numeric":                  "C",
		"lc_time":                     "C",
		"extra_float_digits":          "1",
		"bytea_output":                "hex",
		"standard_conforming_strings": "on",
		"array_nulls":                 "on",
		"transform_null_equals":       "off",
		"quote_all_identifiers":       "off",
		"row_security":                "on",

		// Compiling, parallel workers and the genetic optimizer can take seconds for a query that needs a millisecond.
		"jit":                             "off",
		"geqo":                            "off",
		"max_parallel_workers_per_gather": "0",
		"plan_cache_mode":                 "auto",
		"ignore_system_indexes":           "off",
		"default_tablespace":              "",
		"temp_tablespaces":                "",

		"local_preload_libraries": "",
	}
}

// LocalSessionSettings returns the settings for the agent's local superuser sessions.
func LocalSessionSettings(major int) map[string]string {
	settings := PortableSessionSettings()
	maps.Copy(settings, map[string]string{
		// The agent's own changes never wait for the mirror, except for the probe, which overrides this.
		"synchronous_commit":        "local",
		"commit_delay":              "0",
		"session_preload_libraries": "",
		"session_replication_role":  "origin",
		"temp_file_limit":           "-1",
		"lc_messages":               "C",
	})
	if major >= 17 {
		settings["transaction_timeout"] = "0"
		settings["event_triggers"] = "off" // A login trigger could reject or delay the session.
	}
	return settings
}

// QuietSettings returns further settings for local sessions that poll, whose statements would drown the clients' in
// log analyzers and pg_stat_statements. Their logins and errors are still logged.
func QuietSettings() map[string]string {
	return map[string]string{
		"log_statement":                 "none",
		"log_duration":                  "off",
		"log_min_duration_statement":    "-1",
		"log_min_duration_sample":       "-1",
		"log_transaction_sample_rate":   "0",
		"auto_explain.log_min_duration": "-1",
		"pg_stat_statements.track":      "none",
	}
}
