package pgconf

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// AgentFile says whether a configuration file is the agent's.
func AgentFile(name string) bool {
	return strings.HasSuffix(name, "/"+RestFile) || strings.HasSuffix(name, "/"+RunFile) ||
		filepath.Base(name) == IncludeName
}

// CopyNotice is an empty file beside the rest file, which includes it if it exists. Its name begins as PostgreSQL's
// temporary files do, so no base backup brings it along: neither pg_basebackup nor pgBackRest, nor does pg_rewind.
// A copy that was restored elsewhere therefore says at each start and reload that it skips a missing configuration
// file, and the name of that file is what its administrator has to know. At home it is there, and nothing is said.
const CopyNotice = "pgsql_tmp - commits wait for ever in this copy of a managed database - witness-agent free ends that"

// A configuration outside the data directory gets the agent's line in a file of the agent's own, if the
// configuration includes a directory (Debian's conf.d) and what stands in that file wins; otherwise at its
// end. What wins is checked again by checkRest, which asks PostgreSQL.

// IncludeName is the agent's file in an included directory: PostgreSQL reads these in the order of their
// names.
const IncludeName = "zz-witness-agent.conf"

// RestText is what a server reads that was not started by the agent: a copy without an upstream, whose
// commits would wait for ever if somebody promoted it.
func RestText() string {
	return "# Written by witness-agent. A server that the agent did not start is a copy that acknowledges\n" +
		"# no commit, also if it is promoted by hand. Do not edit: this file is written again.\n" +
		Format(slices.Concat(FixedSettings(), RecoverySettings(), RunSettings{Commits: HeldForNobody}.Pairs())) +
		"include_if_exists " + Quote(CopyNotice) + "\n"
}

// RunText is the config_file of a server that the agent starts.
func RunText(adminFile string, extra map[string]string, s RunSettings) string {
	var more []Setting
	for _, name := range slices.Sorted(maps.Keys(extra)) {
		more = append(more, Setting{name, extra[name]})
	}
	return "# Written by witness-agent for the server that it started, and read by no other start.\n" +
		"# Change " + adminFile + " instead.\n" +
		Format(DefaultSettings()) +
		"include_if_exists " + Quote(filepath.Base(SlotsFile)) + "\n" +
		IncludeAdmin(adminFile) +
		Format(more) + Format(slices.Concat(FixedSettings(), RecoverySettings(), s.Pairs()))
}

func IncludeAdmin(adminFile string) string { return "include " + Quote(adminFile) + "\n" }

// IncludeLine is the agent's one line in the administrator's file. The server refuses to start if the file
// that it names is missing, which is better than a start that may acknowledge commits.
func IncludeLine(restPath string) string {
	return "include " + Quote(restPath) +
		" # witness-agent: a start without the agent is a copy; keep this the last line"
}
