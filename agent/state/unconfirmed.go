package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// SavedCommits is a report of commits that a rejoin has saved because the primary lacks them.
type SavedCommits struct {
	Pair   string `json:"pair"` // its ID
	Epoch  uint64 `json:"epoch"`
	Detail string `json:"detail"`
	// Harmless means that the commits are no reason to correct a failover's stated loss.
	Harmless bool `json:"harmless,omitempty"`
}

// UnconfirmedFile stores the reports that the witness has not recorded yet.
type UnconfirmedFile struct{ Path string }

// Unconfirmed returns an instance's UnconfirmedFile.
func (m Store) Unconfirmed(instance string) UnconfirmedFile {
	return UnconfirmedFile{Path: filepath.Join(m.stateDir, instance+agentfile.Unconfirmed)}
}

// Load returns no reports if the file is missing.
func (f UnconfirmedFile) Load() (reports []SavedCommits, err error) {
	raw, err := filesys.Read(f.Path)
	if err == nil {
		err = json.Unmarshal(raw, &reports)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", f.Path, err)
	}
	return reports, nil
}

// Write replaces the file durably, or deletes it if there are no reports. A power cut may undo a deletion.
func (f UnconfirmedFile) Write(reports []SavedCommits) error {
	if len(reports) == 0 {
		return filesys.Remove(f.Path)
	}
	raw, err := json.Marshal(reports)
	if err != nil {
		return err
	}
	return filesys.Replace(f.Path, raw, true)
}
