//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// readOwn reads the host's own files. If the data directory was moved away, it uses those read or saved before.
func (f *follower) readOwn() error {
	empty, err := filesys.EmptyDir(f.cfg.DataDir)
	switch {
	case err != nil:
	case !empty:
		f.own, err = hostfiles.ReadOwnFiles(f.inst)
		if err != nil && f.reclone {
			f.log.Warn("the clone takes the primary's files for those that are unreadable here", slog.Any("error", err))
			return nil
		}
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
	return errors.Join(e.clearStash(), os.RemoveAll(e.cfg.DataDir+hostfiles.OwnFilesSuffix))
}

// stashCopiedMark is a directory in the stash once all of its entries are copied.
const stashCopiedMark = "/.witness-copied"

// clearStash deletes the stash of a rewind, or renames it if it may have the only copy of a file.
func (e *Engine) clearStash() error {
	stash := e.cfg.DataDir + hostfiles.StashSuffix
	if empty, err := filesys.EmptyDir(stash); (err == nil && empty) || filesys.Exists(stash+stashCopiedMark) {
		return os.RemoveAll(stash)
	}
	saved := stash + "-" + datadir.Timestamp()
	e.log.Warn("saving files that a rewind has moved out of the data directory; move back those that you need",
		slog.String("path", saved))
	return datadir.Rename(stash, saved)
}

// formerDir returns the data directory whose layout a clone inherits. That may be empty or missing.
func (f *follower) formerDir() string {
	dir := f.cfg.DataDir
	candidates := []string{dir, dir + instance.RewindingSuffix, dir + instance.BeforeUpgradeSuffix}
	if _, ok := f.own.FromSetup(); ok {
		candidates, _ = filepath.Glob(filesys.GlobEscape(dir+datadir.BeforeSetupInfix) + "*")
		slices.Reverse(candidates)
	}
	for _, candidate := range candidates {
		if empty, err := filesys.EmptyDir(candidate); err == nil && !empty && instance.LinkTarget(candidate) == "" {
			return candidate
		}
	}
	return dir
}

// restoreLayout gives a clone or a rewound directory everything that belongs to this host. Only the configuration is
// required: the old copy may be damaged, and keeps what cannot be copied.
func (f *follower) restoreLayout(files *dbuser.Files) (err error) {
	own := f.own
	from := f.formerDir()
	stash := f.cfg.DataDir + hostfiles.StashSuffix
	if _, ok := own.FromSetup(); ok {
		if own, err = own.MergePrimary(files, from); err != nil {
			return err
		}
	}
	sources := []string{from}
	if empty, _ := filesys.EmptyDir(f.cfg.DataDir); empty {
		sources = append(sources, stash) // An interrupted rewind may have left entries in both.
	}
	for _, source := range sources {
		// A restored backup that failed has no files of this host, unless that had some before.
		if info, err := os.Lstat(source); err != nil || !info.IsDir() || len(own) == 0 || source == files.Root.Name() {
			continue
		}
		if err := own.CopyEntries(f.inst, source, files); err != nil {
			f.log.Warn("could not keep all of this host's files in the data directory", slog.String("from", source),
				slog.Any("error", err))
		} else if source == stash {
			_ = os.Mkdir(stash+stashCopiedMark, 0o700) // Without the mark, the stash is kept.
		}
	}
	return f.restoreOwn(own, files)
}

// restoreOwn writes the host's own files into a copy, and removes files of the partner's that the host's configuration
// would include.
func (f *follower) restoreOwn(own hostfiles.OwnFiles, files *dbuser.Files) error {
	if len(own) == 0 {
		return nil // A new mirror starts with the primary's files.
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if err := own[name].Write(files, name); err != nil {
			return fmt.Errorf("restore this host's %s: %w", name, err)
		}
	}
	refs := hostfiles.ConfigReferences(f.inst, files.Root.Name())
	included := refs.Included
	if _, first := f.own.FromSetup(); first {
		included = refs.SettingFiles // The primary's login rules need the files that they include.
	}
	for _, name := range included {
		if !own.Covers(name) && !hostfiles.BelongsToDatabase(name) {
			if err := files.Remove(name); err != nil {
				return err
			}
		}
	}
	return nil
}
