//go:build linux

package instance

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Path returns the path of a file in the data directory.
func (in *Instance) Path(name string) string { return filepath.Join(in.cfg.DataDir, name) }

// Resolve returns the path of a file as the server would find it.
func (in *Instance) Resolve(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return in.Path(name)
}

// ResolveLog is Resolve for the base name of a binlog or relay log, which is "" if it is unknown. The server reports a
// relative name as it was configured, such as ./bin.
func (in *Instance) ResolveLog(base string) string {
	if base == "" {
		return ""
	}
	return in.Resolve(base)
}

// StateFile returns the path of a per-instance file that survives a clone.
func (in *Instance) StateFile(extension string) string {
	if in.cfg.StateFile == "" {
		return in.cfg.DataDir + extension
	}
	return strings.TrimSuffix(in.cfg.StateFile, filepath.Ext(in.cfg.StateFile)) + extension
}

// Suffixes of the data directory's siblings. After a crash, the name shows how far a clone got.
const (
	CloningSuffix = datadir.CloningSuffix // a clone is being written
	ClonedSuffix  = datadir.ClonedSuffix  // complete, about to replace the data directory
	DivergedInfix = agentfile.Saved       // replaced, kept for its transactions
)

// DataState classifies the data directory. If it holds no usable database, the string explains why.
func (in *Instance) DataState() (engine.Data, string) {
	empty, err := IsEmptyDir(in.cfg.DataDir)
	empty = empty || IsVacant(in.cfg.DataDir)
	switch {
	case err != nil:
		return engine.DataUnknown, err.Error()
	case empty && (filesys.Exists(in.cfg.DataDir+CloningSuffix) || filesys.Exists(in.cfg.DataDir+ClonedSuffix)):
		return engine.DataIncomplete, "a clone did not finish; it restarts when the primary is available"
	case empty:
		return engine.DataEmpty, "the data directory is empty"
	case !filesys.Exists(in.Path("mysql")) || in.lacksSystemTablespace():
		return engine.DataUnknown, in.cfg.DataDir + " is neither empty nor a MariaDB data directory; empty it, or change " +
			"data_dir; witnessctl pair reclone replaces a damaged copy"
	default:
		return engine.DataPresent, ""
	}
}

// lacksSystemTablespace reads the option files only if the file is not in its usual place. If they are unreadable, no
// server can start and create an empty one.
func (in *Instance) lacksSystemTablespace() bool {
	if _, err := os.Stat(in.Path("ibdata1")); err == nil {
		return false
	}
	l, known := in.KnownLayout()
	_, err := os.Stat(l.SystemFiles()[0])
	return known && err != nil
}

// CheckData returns engine.ErrNoData unless the server can be started on the data directory.
func (in *Instance) CheckData() error {
	data, why := in.DataState()
	if data == engine.DataPresent {
		return nil
	}
	return fmt.Errorf("%w: %s", engine.ErrNoData, why)
}

// IsEmptyDir reports whether a directory is empty or missing. It ignores lost+found.
func IsEmptyDir(name string) (bool, error) {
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
	return len(names) == 0 || (len(names) == 1 && names[0] == "lost+found"), nil
}

// InitialSystemID identifies data that no agent has assigned an ID yet. It uses the UUID in Aria's control file, which
// is generated at initialization and shared by every copy of the files.
func (in *Instance) InitialSystemID() string {
	const name, magic, from, to = "aria_log_control", "\xfe\xfe\x0c", 4, 20
	path := in.Path(name)
	if !filesys.Exists(path) {
		l, _ := in.KnownLayout()
		path, _ = l.Locate(name)
	}
	head, err := os.ReadFile(path)
	if err != nil || len(head) < to || !strings.HasPrefix(string(head), magic) {
		return ""
	}
	return "mariadb-" + hex.EncodeToString(head[from:to])
}

// RelayFiles returns the files that the relay log's index lists, oldest first.
func (in *Instance) RelayFiles(index string) (paths []string, err error) {
	text, err := os.ReadFile(in.Resolve(index))
	if err != nil {
		return nil, fmt.Errorf("read the index of the relay log: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		if name := strings.TrimRight(line, "\n"); name != "" {
			paths = append(paths, in.Resolve(name))
		}
	}
	return paths, nil
}
