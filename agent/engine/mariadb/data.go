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

// noteFile is the engine's file in the data directory. MariaDB would treat a subdirectory as a database.
const noteFile = "witness-agent.json"

// note is the state that the engine needs while the server is stopped. It belongs to the data, so a clone gets its
// own.
type note struct {
	SystemID string `json:"system_id,omitempty"`
	// Role is the instance's last role. It is written before a primary's first commit, and when a mirror starts
	// replicating.
	Role string `json:"role,omitempty"`
	// Binlog is the path of the binary log's files, without their numbers.
	Binlog string `json:"binlog,omitempty"`
	// Boot is the ID of the host boot during which a mirror last replicated.
	Boot string `json:"boot,omitempty"`
	// Alone is true of a primary that has acknowledged commits which its mirror may not have.
	Alone bool `json:"alone,omitempty"`
	// Behind is true if acknowledged commits may be missing: on a clone, or on a former primary whose binlog was
	// truncated.
	Behind bool `json:"behind,omitempty"`
	// Begin is a clone's GTID position, until it has been set in the server.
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
	// Fresh is true for a clone that has not replicated yet.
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

// stateFile returns the path of a per-instance file that survives a clone.
func (e *Engine) stateFile(extension string) string {
	if e.cfg.StateFile == "" {
		return e.cfg.DataDir + extension
	}
	return strings.TrimSuffix(e.cfg.StateFile, filepath.Ext(e.cfg.StateFile)) + extension
}

func (e *Engine) readNote() note { return readNoteIn(e.cfg.DataDir) }

func readNoteIn(dir string) (n note) {
	if text, err := os.ReadFile(filepath.Join(dir, noteFile)); err == nil {
		_ = json.Unmarshal(text, &n) // A corrupt file counts as missing.
	}
	return n
}

// writeNote applies change to the metadata and writes it durably if it differs.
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
		return fmt.Errorf("write the agent's metadata file: %w", err)
	}
	defer files.Close()
	return files.Write(noteFile, append(text, '\n'), 0o600, true)
}

// noteSpareSize is larger than the metadata and smaller than a file system block.
const noteSpareSize = 2048

// reserveNote preallocates space so that the metadata can be updated on a full disk.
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

// checkNote fails if the metadata file cannot be read or replaced.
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

// removeNote deletes the metadata file, which marks the data directory as unmanaged.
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

// Suffixes of the data directory's siblings. After a crash, the name shows how far a clone got.
const (
	cloningSuffix = ".cloning"   // a clone is being written
	clonedSuffix  = ".cloned"    // complete, about to replace the data directory
	divergedInfix = ".diverged-" // replaced, kept for its transactions
)

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// data classifies the data directory. If it holds no usable database, the string explains why.
func (e *Engine) data() (engine.Data, string) {
	empty, err := emptyDir(e.cfg.DataDir)
	switch {
	case err != nil:
		return engine.DataUnknown, err.Error()
	case empty && (exists(e.cfg.DataDir+cloningSuffix) || exists(e.cfg.DataDir+clonedSuffix)):
		return engine.DataIncomplete, "a clone did not finish; it restarts when the primary is available"
	case empty:
		return engine.DataEmpty, "the data directory is empty"
	case !exists(e.path("ibdata1")) || !exists(e.path("mysql")):
		return engine.DataUnknown, e.cfg.DataDir + " is neither empty nor a MariaDB data directory; empty it, or change " +
			"data_dir"
	default:
		return engine.DataPresent, ""
	}
}

// usable returns engine.ErrNoData unless the server can be started on the data directory.
func (e *Engine) usable() error {
	data, why := e.data()
	if data == engine.DataPresent {
		return nil
	}
	return fmt.Errorf("%w: %s", engine.ErrNoData, why)
}

// emptyDir reports whether a directory is empty or missing. It ignores lost+found.
func emptyDir(name string) (bool, error) {
	dir, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the data directory: %w", err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("read the data directory: %w", err)
	}
	return len(names) == 0 || len(names) == 1 && names[0] == "lost+found", nil
}
