//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/hostfiles"
)

// readOwn reads the host's own files. If the data directory was moved away, it uses those read or saved before.
func (f *follower) readOwn() error {
	empty, err := fsutil.EmptyDir(f.cfg.DataDir)
	switch {
	case err != nil:
	case !empty:
		f.own, err = hostfiles.ReadOwnFiles(f.inst)
	case f.own == nil:
		f.own, err = f.savedOwnFiles()
	}
	if err != nil {
		return fmt.Errorf("read this host's configuration and certificates: %w", err)
	}
	return nil
}

func (e *Engine) savedOwnFiles() (hostfiles.OwnFiles, error) {
	text, err := os.ReadFile(e.cfg.DataDir + hostfiles.OwnFilesSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var own hostfiles.OwnFiles
	if err := json.Unmarshal(text, &own); err != nil {
		return nil, fmt.Errorf("%s: %w", e.cfg.DataDir+hostfiles.OwnFilesSuffix, err)
	}
	return own, nil
}

// dropSavedOwnFiles is called once the data directory has the host's own files again.
func (e *Engine) dropSavedOwnFiles() error {
	if err := os.Remove(e.cfg.DataDir + hostfiles.OwnFilesSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// restoreOwn writes the host's own files into a copy, and removes files of the partner's that the host's configuration
// would include.
func (f *follower) restoreOwn(files *owner.Files) error {
	if len(f.own) == 0 {
		return nil // A new mirror starts with the primary's files.
	}
	for _, name := range slices.Sorted(maps.Keys(f.own)) {
		if err := f.own[name].Write(files, name); err != nil {
			return fmt.Errorf("restore this host's %s: %w", name, err)
		}
	}
	for _, name := range hostfiles.ConfigReferences(f.inst, files.Root.Name()).Included {
		if !f.own.Covers(name) && !hostfiles.BelongsToDatabase(name) {
			if err := files.Remove(name); err != nil {
				return err
			}
		}
	}
	return nil
}
