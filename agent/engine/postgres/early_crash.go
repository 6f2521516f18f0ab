//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// earlyCrash identifies a primary that was killed before the first checkpoint after its promotion; the zero value means
// none. A start as a standby, even one that fails, changes the state in pg_control but not these fields. From then on
// only this record tells the directory from a standby's, so it is also kept in a file.
type earlyCrash struct {
	SystemID   string      `json:"system_id"`
	Checkpoint pgwal.Point `json:"checkpoint"` // the last checkpoint before the promotion
	Timeline   uint32      `json:"timeline"`   // the timeline after the promotion
}

// newEarlyCrash returns the only record that can apply to the directory with this pg_control.
func newEarlyCrash(c pgwal.Control) earlyCrash {
	return earlyCrash{SystemID: c.SystemID, Checkpoint: c.Checkpoint, Timeline: c.MinRecovery.Timeline}
}

// detectEarlyCrash reports whether pg_control belongs to such a primary.
func detectEarlyCrash(c pgwal.Control) earlyCrash {
	if !c.LastPrimary() || c.State == "shut down" || c.MinRecovery.At == 0 {
		return earlyCrash{}
	}
	return newEarlyCrash(c)
}

// updateEarlyCrash records an early crash before a start hides it, and forgets a record that no longer applies.
func (e *Engine) updateEarlyCrash(c pgwal.Control) {
	found := detectEarlyCrash(c)
	switch {
	case filesys.Exists(e.inst.Path("backup_label")), filesys.Exists(e.inst.Path(pgconf.IncompleteFile)):
		e.forgetEarlyCrash() // pg_control was copied from another host's primary.
	case found != earlyCrash{}, e.earlyCrash == newEarlyCrash(c): // The latter retries a save that has failed.
		e.earlyCrash = newEarlyCrash(c)
		e.saveEarlyCrash()
	case e.earlyCrash != earlyCrash{}:
		e.forgetEarlyCrash()
	}
}

func (e *Engine) earlyCrashFile() string { return e.inst.StateFile(agentfile.Crashed) }

// loadEarlyCrash returns the record in the file, or none if that is missing or damaged.
func (e *Engine) loadEarlyCrash() earlyCrash {
	var record earlyCrash
	if text, err := os.ReadFile(e.earlyCrashFile()); err != nil || json.Unmarshal(text, &record) != nil {
		return earlyCrash{}
	}
	return record
}

// saveEarlyCrash only logs a failure, because a server must start despite a full state directory.
func (e *Engine) saveEarlyCrash() {
	if e.earlyCrashFile() == "" || e.loadEarlyCrash() == e.earlyCrash {
		return
	}
	text, err := json.Marshal(e.earlyCrash)
	if err == nil {
		err = filesys.Replace(e.earlyCrashFile(), text, true)
	}
	if err != nil {
		e.log.Warn("could not record that the server was killed before its first checkpoint as primary; "+
			"do not restart the agent until the server has started", slog.Any("error", err))
	}
}

// forgetEarlyCrash only logs a failure, because a standby must rejoin despite a read-only state directory. A file that
// is left behind stops matching pg_control at the standby's first restartpoint.
func (e *Engine) forgetEarlyCrash() {
	e.earlyCrash = earlyCrash{}
	file := e.earlyCrashFile()
	if !filesys.Exists(file) {
		return
	}
	if err := errors.Join(filesys.Remove(file), filesys.SyncDir(filepath.Dir(file))); err != nil {
		e.log.Warn("could not remove the record of an earlier crash; delete it", slog.Any("error", err))
	}
}
