//go:build linux

package walreport

import (
	"maps"
	"path"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
)

// MissedRelations returns the relations with missing pages, from log lines such as "page 7 of relation
// base/5/16390 does not exist".
func MissedRelations(log []string) map[string]bool {
	missed := map[string]bool{}
	for _, line := range log {
		_, name, ok := strings.Cut(postmaster.MessageText(line, "WARNING"), " of relation ")
		if name, _, _ = strings.Cut(name, " "); ok {
			dir, file := path.Split(name)       // A tablespace's directory has underscores too.
			file, _, _ = strings.Cut(file, "_") // All forks count as the same relation.
			missed[dir+file] = true
		}
	}
	return missed
}

// ForgetGone removes the relations that a WAL record drops or truncates: "COMMIT ...; rels: base/5/16390
// base/5/7", "TRUNCATE base/5/16390 to 0 blocks", or "DROP dir 1663/5" for a whole database.
func ForgetGone(missed map[string]bool, line string) {
	_, reported, _ := strings.Cut(line, "desc: ")
	for word := range strings.FieldsSeq(reported) {
		word = strings.Trim(word, ";,")
		delete(missed, word)
		if _, database, ok := strings.Cut(word, "/"); ok && strings.HasPrefix(reported, "DROP ") {
			maps.DeleteFunc(missed, func(name string, _ bool) bool { return path.Base(path.Dir(name)) == database })
		}
	}
}
