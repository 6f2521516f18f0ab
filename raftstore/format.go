package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// The format file records the directory's format version, so that after a downgrade the older program refuses a
// newer directory without changing it.
const (
	formatFile   = "format"
	formatName   = "witnessd-raft"
	formatNumber = 1

	// formatInsecure follows the version if the node's port is unauthenticated. Anyone may have written to its
	// log, which becomes the group's log if the node is elected. So a directory can never switch between the two
	// modes. Releases that do not know this word refuse the directory.
	formatInsecure = "insecure"
)

// checkFormat verifies the directory's format and mode. It initializes an empty or missing directory.
func checkFormat(dir string, insecure bool) error {
	text, err := os.ReadFile(filepath.Join(dir, formatFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := mustBeEmpty(dir); err != nil {
			return err
		}
		return writeFormat(dir, insecure)
	case err != nil:
		return fmt.Errorf("read the format of the data directory: %w", withRemedy(err))
	}
	name, rest, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	number, kind, _ := strings.Cut(rest, " ")
	n, err := strconv.Atoi(number)
	switch {
	case name != formatName || err != nil || n < 1 || (n <= formatNumber && kind != "" && kind != formatInsecure):
		return fmt.Errorf("%s: %.40q is not a format of this program; is this its directory?",
			filepath.Join(dir, formatFile), text)
	case n > formatNumber:
		return fmt.Errorf("%s was written by a newer program (format %d, this one knows up to %d): "+
			"upgrade this program", dir, n, formatNumber)
	case kind == formatInsecure && !insecure:
		return fmt.Errorf("%s belongs to a node that was started with --insecure, when anybody could write to its log: %s",
			dir, enableTLSAdvice)
	case kind != formatInsecure && insecure:
		return fmt.Errorf("%s was not created with --insecure, with which anybody could write to its log: start this "+
			"node without --insecure, or give it another data directory", dir)
	}
	return nil
}

// mustBeEmpty creates the directory if necessary, and fails if it is not empty. It ignores the entries that a
// file system keeps at its root, and a partly written format file.
func mustBeEmpty(dir string) error {
	if err := filesys.MkdirAll(dir); err != nil {
		return fmt.Errorf("create the data directory: %w", withRemedy(err))
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("list the data directory: %w", err)
	}
	for _, e := range entries {
		if name := e.Name(); name != "lost+found" && name != formatFile+".tmp" && !resolver.IsOwnFile(name) {
			return fmt.Errorf("%s is not empty (%s) and has no file %q: it is not a data directory, "+
				"or a restore into it was not finished", dir, name, formatFile)
		}
	}
	return nil
}

// writeFormat writes the format file atomically.
func writeFormat(dir string, insecure bool) error {
	path := filepath.Join(dir, formatFile)
	text := fmt.Sprintf("%s %d", formatName, formatNumber)
	if insecure {
		text += " " + formatInsecure
	}
	if err := WriteFile(path, []byte(text+"\n")); err != nil {
		return fmt.Errorf("write the format of the data directory: %w", withRemedy(err))
	}
	return nil
}

func writeSynced(path, text string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(text); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
