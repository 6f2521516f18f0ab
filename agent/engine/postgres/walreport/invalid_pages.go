//go:build linux

package walreport

import (
	"fmt"
	"maps"
	"math"
	"path"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// InvalidPages is PostgreSQL's message for pages that are missing when a standby becomes consistent.
const InvalidPages = "WAL contains references to invalid pages"

// MissedRelations returns the lowest missing page of each relation, from log lines such as "page 7 of relation
// base/5/16390 does not exist". A relation's maps count as its last page, because any truncation shortens them.
func MissedRelations(log []string) map[string]uint64 {
	missed := map[string]uint64{}
	for _, line := range log {
		var page uint64
		var name string
		if _, err := fmt.Sscanf(postmaster.MessageText(line, "WARNING"), "page %d of relation %s", &page, &name); err != nil {
			continue
		}
		dir, file := path.Split(name) // A tablespace's directory has underscores too.
		file, _, isMap := strings.Cut(file, "_")
		if isMap {
			page = math.MaxUint64
		}
		if lowest, ok := missed[dir+file]; !ok || page < lowest {
			missed[dir+file] = page
		}
	}
	return missed
}

// ForgetGone removes the relations whose missing pages a WAL record drops or truncates: "COMMIT ...; rels: base/5/16390
// base/5/7", "TRUNCATE base/5/16390 to 0 blocks", or "DROP dir 1663/5" for a whole database.
func ForgetGone(missed map[string]uint64, line string) {
	_, reported, _ := strings.Cut(line, "desc: ")
	var name string
	var pages uint64
	if _, err := fmt.Sscanf(reported, "TRUNCATE %s to %d", &name, &pages); err == nil && missed[name] < pages {
		return
	}
	for word := range strings.FieldsSeq(reported) {
		word = strings.Trim(word, ";,")
		delete(missed, word)
		if _, database, ok := strings.Cut(word, "/"); ok && strings.HasPrefix(reported, "DROP ") {
			maps.DeleteFunc(missed, func(name string, _ uint64) bool { return path.Base(path.Dir(name)) == database })
		}
	}
}
