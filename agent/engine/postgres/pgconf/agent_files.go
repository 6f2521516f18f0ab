package pgconf

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// AgentFile reports whether a configuration file is the agent's.
func AgentFile(name string) bool {
	return strings.HasSuffix(name, "/"+RestFile) || strings.HasSuffix(name, "/"+RunFile) ||
		filepath.Base(name) == IncludeName
}

// CopyNotice names an empty file that rest.conf includes if it exists. pg_basebackup, pgBackRest and pg_rewind skip it
// because of its pgsql_tmp prefix. A backup restored elsewhere therefore logs the missing file's name at each start and
// reload, and that name is the message to its administrator.
const CopyNotice = "pgsql_tmp - commits wait for ever in this copy of a managed database - witness-agent free ends that"

// For a configuration outside the data directory, the agent's include goes into its own file in an included directory
// (Debian's conf.d) if that file takes precedence, and otherwise at the end. checkRest verifies the result with
// PostgreSQL.

// IncludeName is the agent's file in an included directory: PostgreSQL reads these in the order of their
// names.
const IncludeName = "zz-witness-agent.conf"

// RestText returns rest.conf, which makes a start without the agent a standby with no upstream, whose commits wait
// forever after a manual promotion.
func RestText() string {
	return "# Written by witness-agent. A server that the agent did not start is a copy that acknowledges\n" +
		"# no commit, also if it is promoted by hand. Do not edit: this file is written again.\n" +
		Format(slices.Concat(FixedSettings(), RecoverySettings(), RunSettings{Commits: HeldForNobody}.Pairs())) +
		"include_if_exists " + Quote(CopyNotice) + "\n"
}

// RunText returns the config_file of a server that the agent starts.
func RunText(adminFile string, extra map[string]string, s RunSettings) string {
	var more []Setting
	for _, name := range slices.Sorted(maps.Keys(extra)) {
		more = append(more, Setting{name, extra[name]})
	}
	return "# Written by witness-agent for the server that it started, and read by no other start.\n" +
		"# Change " + adminFile + " instead.\n" +
		Format(DefaultSettings()) +
		IncludeSlots +
		IncludeAdmin(adminFile) +
		Format(more) + Format(slices.Concat(FixedSettings(), RecoverySettings(), s.Logical, s.Pairs()))
}

// IncludeAdmin returns the line of run.conf that includes the administrator's configuration.
func IncludeAdmin(adminFile string) string { return "include " + Quote(adminFile) + "\n" }

// IncludeLine returns the agent's one line in the administrator's file. The server refuses to start if the file
// that it names is missing, which is better than a start that may acknowledge commits.
func IncludeLine(restPath string) string {
	return "include " + Quote(restPath) +
		" # witness-agent: a start without the agent is a copy; keep this the last line"
}
