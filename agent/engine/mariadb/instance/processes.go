//go:build linux

package instance

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// IsServer reports whether a process is a MariaDB server whose working directory is dataDir.
func IsServer(pid int, dataDir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	exe, err := os.Readlink(proc + "/exe")
	if err != nil {
		return false
	}
	switch filepath.Base(strings.TrimSuffix(exe, " (deleted)")) {
	case ServerProgram, "mysqld":
	default:
		return false
	}
	return process.WorksIn(pid, dataDir)
}

// FindServers returns the live server processes for dataDir. A second one can exist only briefly, because it cannot
// lock the data.
func FindServers(dataDir string) ([]process.Process, error) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var found []process.Process
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || !IsServer(pid, dataDir) {
			continue
		}
		if p, err := process.Read(pid); err == nil && !p.Dead() {
			found = append(found, p)
		}
	}
	return found, nil
}
