//go:build linux

package mariadb

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// Positions count transactions. The primary's advances when it begins to copy one to the binlog, and the mirror's only
// when all of it has arrived, so a large transaction looks like a silent mirror in both phases.

// observeMirrorProgress fills in the mirror's progress within a transaction. Its offset in the binlog advances with
// every event.
func (e *Engine) observeMirrorProgress(mirror sqlconn.ReplicaStatus, all []sqlconn.Row, state *engine.State) {
	before := e.dump.readTo
	e.dump.readTo = mirror.ReadTo
	if !state.Mirror.Attached || state.Mirror.Flushed.Offset >= state.Position.Offset {
		return
	}
	primaryWrites := state.Commits == engine.CommitsHeld && !slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror)
	state.Mirror.Receiving = primaryWrites || (before != "" && mirror.ReadTo != before)
	state.Mirror.Backlog = binlogBytesAfter(filepath.Dir(e.inst.ReadMeta().Binlog), mirror.ReadTo)
}

// binlogBytesAfter returns the size of the binlog after a place of the form file:offset, or 0 if that is unknown.
func binlogBytesAfter(dir, place string) uint64 {
	name, offset, _ := strings.Cut(filepath.Base(place), ":")
	extension := filepath.Ext(name)
	number, errNumber := strconv.Atoi(strings.TrimPrefix(extension, "."))
	read, errOffset := strconv.ParseInt(offset, 10, 64)
	if errNumber != nil || errOffset != nil {
		return 0
	}
	for size := int64(0); ; number++ {
		file, err := os.Stat(filepath.Join(dir, fmt.Sprintf("%s.%06d", strings.TrimSuffix(name, extension), number)))
		if err != nil {
			return uint64(max(0, size-read))
		}
		size += file.Size()
	}
}
