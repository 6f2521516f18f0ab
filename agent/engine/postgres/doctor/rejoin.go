//go:build linux

package doctor

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
)

// checkFileAccess finds the files that would stop pg_rewind or a clone.
func (x *examiner) checkFileAccess(ctx context.Context, data engine.Data) {
	const name = "file access"
	if data != engine.DataPresent {
		return
	}
	files, err := checks.ScanRejoinFiles(ctx, x.Instance, true)
	found := checks.FileWarnings(x.Instance, files.Inaccessible)
	for _, w := range found {
		x.Weak(name, w.Remedy, "%s", w.Text)
	}
	if err != nil {
		x.Weak(name, "see the message", "not all files could be checked: %s", firstLine(err))
	} else if len(found) == 0 {
		x.Good(name, "%s has the access that pg_rewind and clones need", x.User.Name)
	}
}
