//go:build linux

package postgres

import (
	"maps"
	"path/filepath"
	"slices"
)

// restText is what a server reads that was not started by the agent: a copy without an upstream, whose
// commits would wait for ever if somebody promoted it.
func restText() string {
	return "# Written by witness-agent. A server that the agent did not start is a copy that acknowledges\n" +
		"# no commit, also if it is promoted by hand. Do not edit: this file is written again.\n" +
		lines(slices.Concat(fixedSettings(), recoverySettings(), runSettings{commits: heldForNobody}.pairs())) +
		"include_if_exists " + quote(copyNotice) + "\n"
}

// runText is the config_file of a server that the agent starts.
func runText(adminFile string, extra map[string]string, s runSettings) string {
	var more []setting
	for _, name := range slices.Sorted(maps.Keys(extra)) {
		more = append(more, setting{name, extra[name]})
	}
	return "# Written by witness-agent for the server that it started, and read by no other start.\n" +
		"# Change " + adminFile + " instead.\n" +
		lines(defaultSettings()) +
		"include_if_exists " + quote(filepath.Base(slotsFile)) + "\n" +
		includeAdmin(adminFile) +
		lines(more) + lines(slices.Concat(fixedSettings(), recoverySettings(), s.pairs()))
}

func includeAdmin(adminFile string) string { return "include " + quote(adminFile) + "\n" }

// includeLine is the agent's one line in the administrator's file. The server refuses to start if the file
// that it names is missing, which is better than a start that may acknowledge commits.
func includeLine(restPath string) string {
	return "include " + quote(restPath) +
		" # witness-agent: a start without the agent is a copy; keep this the last line"
}
