//go:build linux

package mariadb

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/internal/safefile"
)

// noteFile is the engine's own file in the data directory. A directory there would be a database.
const noteFile = "witness-agent.json"

// note is what must be known of a server that does not run. It goes with the data: a clone gets one of its own.
type note struct {
	SystemID string `json:"system_id,omitempty"`
	// Role is what the instance did last: it is written before the first commit of a primary, and when a mirror follows.
	Role string `json:"role,omitempty"`
	// Binlog is the path of the binary log's files, without their numbers.
	Binlog string `json:"binlog,omitempty"`
	// Boot is the start of the machine in which a mirror followed last.
	Boot string `json:"boot,omitempty"`
	// Alone is true of a primary that has acknowledged commits which its mirror may not have.
	Alone bool `json:"alone,omitempty"`
	// Behind is true of a copy that may lack what was acknowledged: a clone, or a former primary whose log was cut.
	Behind bool `json:"behind,omitempty"`
	// Begin is the last transaction that a clone has, until its server has heard of it.
	Begin string `json:"begin,omitempty"`
	// Written is true of a mirror on which a client has changed data.
	Written bool `json:"written,omitempty"`
	// CutOff has a line "user at host" for each replica that was reading this mirror's binary log when it was reset.
	CutOff   string `json:"cut_off,omitempty"`
	CutOffAt int64  `json:"cut_off_at,omitempty"` // in Unix seconds
	// SourceFilter is the binary log filter that the mirror's primary had when it was last asked.
	SourceFilter string `json:"source_filter,omitempty"`
	// Filtered names the filters with which a mirror has run: it may lack rows until it is cloned.
	Filtered string `json:"filtered,omitempty"`
	// PromotedWith is what Filtered was at a promotion, until skippedRowsWarning has moved it to a file.
	PromotedWith string `json:"promoted_with,omitempty"`
	// Limits are the assignments that undo liftLimits in the run LimitsRun, one in a line.
	Limits    string `json:"limits,omitempty"`
	LimitsRun string `json:"limits_run,omitempty"`
	// Fresh is true of a clone until it has followed its primary.
	Fresh bool `json:"fresh,omitempty"`
	// Events is what a new primary has yet to do for scheduled events: eventsAll, eventsScheduler or nothing.
	Events string `json:"events,omitempty"`
}

const (
	wasPrimary = "primary"
	wasMirror  = "mirror"
	handedOver = "handed over" // a primary whose mirror has everything
)

func (e *Engine) path(name string) string { return filepath.Join(e.cfg.DataDir, name) }

// stateFile is a file of this instance that outlives a clone.
func (e *Engine) stateFile(extension string) string {
	if e.cfg.StateFile == "" {
		return e.cfg.DataDir + extension
	}
	return strings.TrimSuffix(e.cfg.StateFile, filepath.Ext(e.cfg.StateFile)) + extension
}

func (e *Engine) readNote() note { return readNoteIn(e.cfg.DataDir) }

func readNoteIn(dir string) (n note) {
	if text, err := os.ReadFile(filepath.Join(dir, noteFile)); err == nil {
		_ = json.Unmarshal(text, &n) // Broken by hand: as good as none.
	}
	return n
}

// writeNote changes the note durably, if that changes anything.
func (e *Engine) writeNote(change func(*note)) error {
	e.noting.Lock()
	defer e.noting.Unlock()
	before := e.readNote()
	after := before
	change(&after)
	if after == before {
		return nil
	}
	return e.writeNoteIn(e.cfg.DataDir, after)
}

func (e *Engine) writeNoteIn(dir string, n note) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	files, err := owner.Open(dir, e.user)
	if err != nil {
		return fmt.Errorf("write the agent's note: %w", err)
	}
	defer files.Close()
	return files.Write(noteFile, append(text, '\n'), 0o600, true)
}

// noteSpareSize is more than a note needs, and less than a block.
const noteSpareSize = 2048

// reserveNote allocates the space with which the note can be changed on a full disk.
func (e *Engine) reserveNote() error {
	e.noting.Lock()
	defer e.noting.Unlock()
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if !files.Has(noteFile) {
		return nil
	}
	return files.Reserve(noteFile, noteSpareSize)
}

// checkNote fails if the note could not be read or replaced.
func (e *Engine) checkNote() error {
	if _, err := os.ReadFile(e.path(noteFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.CheckWrite(noteFile, noteSpareSize)
}

// removeNote gives the data directory back to its administrator.
func (e *Engine) removeNote() error {
	e.noting.Lock()
	defer e.noting.Unlock()
	for _, name := range []string{noteFile + safefile.SpareSuffix, noteFile} {
		if err := os.Remove(e.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Directories beside the data directory, on the way to a new copy: what a crash leaves behind is told by its name.
const (
	cloningSuffix = ".cloning"   // a clone is being written
	clonedSuffix  = ".cloned"    // whole, waiting to take the data directory's place
	divergedInfix = ".diverged-" // replaced, kept for its transactions
)

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// data says what lies in the data directory, and about what is no usable database, why.
func (e *Engine) data() (engine.Data, string) {
	empty, err := emptyDir(e.cfg.DataDir)
	switch {
	case err != nil:
		return engine.DataUnknown, err.Error()
	case empty && (exists(e.cfg.DataDir+cloningSuffix) || exists(e.cfg.DataDir+clonedSuffix)):
		return engine.DataIncomplete, "a clone did not finish; it is begun again when the primary can be followed"
	case empty:
		return engine.DataEmpty, "the data directory is empty"
	case !exists(e.path("ibdata1")) || !exists(e.path("mysql")):
		return engine.DataUnknown, e.cfg.DataDir + " is not empty and not a data directory of MariaDB; empty it, or set " +
			"data_dir to another place"
	default:
		return engine.DataPresent, ""
	}
}

// usable refuses what must not be started.
func (e *Engine) usable() error {
	data, why := e.data()
	if data == engine.DataPresent {
		return nil
	}
	return fmt.Errorf("%w: %s", engine.ErrNoData, why)
}

// emptyDir is true for an empty directory and for none. A file system's own directory does not count.
func emptyDir(name string) (bool, error) {
	dir, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look at the data directory: %w", err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("look at the data directory: %w", err)
	}
	return len(names) == 0 || len(names) == 1 && names[0] == "lost+found", nil
}
