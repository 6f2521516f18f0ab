//go:build linux

package datadir

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// maxListedDirs limits the directories that a warning names.
const maxListedDirs = 3

// Warnings names the directories that need an operator's decision, until they are moved or deleted. Commits that are
// proved unacknowledged raise none, because most failovers leave some.
func (s SavedStore) Warnings(dirs []SavedDir) (list []engine.Warning) {
	if text := describe(dirs, SaveAndWarn); text != "" {
		list = append(list, s.Warning.If(true).With("commits that clients saw succeed may be lost: "+text,
			"review them (see "+s.ReviewFile+" there, if present) and apply what is needed to the primary, then move "+
				"or delete the directory; the agent never does"))
	}
	if text := describe(dirs, SaveAndNotify); text != "" {
		list = append(list, s.Warning.With("no loss is known, but old data takes up disk space: "+text,
			"move or delete it; the agent never does. After a forced failover, a manual promotion or a reverted "+
				"snapshot, first compare it with the primary"))
	}
	return list
}

// describe lists the newest directories with a verdict.
func describe(dirs []SavedDir, verdict Verdict) string {
	var texts []string
	for _, d := range dirs {
		if d.Verdict == verdict {
			texts = append(texts, d.Path+" "+cmp.Or(d.Text,
				"could not be compared with the primary, and may hold transactions that are nowhere else"))
		}
	}
	if older := len(texts) - maxListedDirs; older > 0 {
		texts = append(texts[older:], fmt.Sprintf("older directories of this kind: %d", older))
	}
	return strings.Join(texts, "; ")
}

// DescribeUnacknowledged names the directories that are kept without a warning, if together they exceed limit bytes.
func DescribeUnacknowledged(ctx context.Context, dirs []SavedDir, limit uint64) string {
	paths := pathsWith(dirs, Save)
	var total uint64
	for _, path := range paths {
		size, _ := filesys.DirSize(ctx, path) // An administrator may be deleting it.
		total += size
	}
	if total <= limit {
		return ""
	}
	return fmt.Sprintf("unacknowledged transactions from earlier failovers take %d MiB in %s", total>>20,
		engine.JoinFew(paths))
}
