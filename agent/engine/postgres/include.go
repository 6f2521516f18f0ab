//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func (e *Engine) ensureExternalInclude() error {
	line := pgconf.IncludeLine(e.inst.Path(pgconf.RestFile))
	text, err := os.ReadFile(e.cfg.ConfigFile)
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	if pgconf.HasLine(text, line) {
		if e.trying.Load() || !pgconf.IsOverridden(text, line) {
			return nil
		}
		// Append the line again. Keep the earlier one, so that a concurrent start still finds the gate.
	} else if dir := pgconf.IncludedLast(e.cfg.ConfigFile, text); dir != "" {
		return e.includeBeside(dir, line)
	}
	if instance.LinkTarget(e.cfg.ConfigFile) != "" {
		if text, err = e.inst.ReadConfigFile(e.cfg.ConfigFile); err != nil {
			return fmt.Errorf("read the configuration: %w", err)
		}
		return dbuser.Rewrite(e.cfg.ConfigFile, append(text, "\n"+line+"\n"...), e.user)
	}
	return appendLine(e.cfg.ConfigFile, line)
}

// includeBeside writes the agent's file into an included directory, as that directory's owner.
func (e *Engine) includeBeside(dir, line string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("add the agent's include file: %w", err)
	}
	files := &dbuser.Files{Root: root, User: e.user}
	defer files.Close()
	have, err := root.ReadFile(pgconf.IncludeName)
	if err == nil && pgconf.HasLine(have, line) {
		return nil
	}
	if err := files.Write(pgconf.IncludeName, []byte(line+"\n"), 0o644, true); err != nil {
		return fmt.Errorf("add the agent's include file to %s: %w", dir, err)
	}
	return nil
}

func (e *Engine) hasIncludeFile() bool {
	dir := e.inst.IncludeDir()
	return dir != "" && filesys.Exists(filepath.Join(dir, pgconf.IncludeName))
}

// removeIncludeFile removes the agent's file from an included directory, if it exists.
func (e *Engine) removeIncludeFile() error {
	dir := e.inst.IncludeDir()
	if dir == "" {
		return nil
	}
	files, err := dbuser.Open(dir, e.user)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove the agent's include file: %w", err)
	}
	defer files.Close()
	return files.Remove(pgconf.IncludeName)
}
