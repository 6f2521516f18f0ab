//go:build linux

package instance

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Suffixes of directories beside the data directory. A directory gets such a name before it becomes unusable, and the
// data directory's name only when it is complete. What a crash leaves behind is thus recognizable and is never started.
const (
	RewindingSuffix = agentfile.Rewinding   // pg_rewind is changing it
	CloningSuffix   = datadir.CloningSuffix // pg_basebackup is writing it
	ClonedSuffix    = datadir.ClonedSuffix  // complete, about to replace the data directory
	DivergedInfix   = agentfile.Saved       // replaced, kept for its transactions
)

// Data classifies the data directory's content, with a reason if it is not a usable database.
func (in *Instance) Data() (engine.Data, string) {
	if filesys.Exists(in.Path("PG_VERSION")) && filesys.Exists(in.Path("global/pg_control")) {
		if filesys.Exists(in.Path(pgconf.IncompleteFile)) {
			return engine.DataIncomplete, "a clone or a rewind has not yet received enough WAL to be consistent"
		}
		return engine.DataPresent, ""
	}
	empty, err := filesys.EmptyDir(in.Cfg.DataDir)
	if err != nil {
		return engine.DataUnknown, err.Error()
	}
	if !empty {
		return engine.DataUnknown, in.Cfg.DataDir + " is not empty and not a PostgreSQL data directory; " +
			"empty it, set data_dir to another place, or replace a damaged standby with witnessctl pair reclone"
	}
	if err := in.CheckMounted(); err != nil {
		return engine.DataUnknown, err.Error()
	}
	for _, suffix := range []string{RewindingSuffix, CloningSuffix, ClonedSuffix} {
		if filesys.Exists(in.Cfg.DataDir + suffix) {
			return engine.DataIncomplete, "a clone or a rewind did not finish; it restarts when the primary is available"
		}
	}
	return engine.DataEmpty, "the data directory is empty"
}

// Major returns the data directory's major version, such as "15", or "" if there is no data. A damaged
// PG_VERSION counts as none, so that the agent starts and can reclone.
func (in *Instance) Major() string {
	// While a rewind changes the directory, it has another name.
	for _, suffix := range []string{"", RewindingSuffix, ClonedSuffix} {
		text, _ := os.ReadFile(filepath.Join(in.Cfg.DataDir+suffix, "PG_VERSION"))
		if major, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && major > 0 {
			return strconv.Itoa(major)
		}
	}
	return ""
}

// CheckUsable returns an error unless the data directory holds a complete database.
func (in *Instance) CheckUsable() error {
	data, why := in.Data()
	if data == engine.DataPresent {
		return nil
	}
	return fmt.Errorf("%w: %s", engine.ErrNoData, why)
}
