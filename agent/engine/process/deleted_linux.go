package process

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
)

// DeletedFiles returns the executable and the libraries that were deleted or replaced since a process loaded them, as
// by a security update. It can block while the process waits for a disk.
func DeletedFiles(pid int) ([]string, error) {
	maps, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/maps")
	if err != nil {
		return nil, fmt.Errorf("list the libraries of process %d: %w", pid, err)
	}
	return parseDeleted(string(maps)), nil
}

// parseDeleted reads /proc/PID/maps. procfs would collapse the spaces in a path.
func parseDeleted(maps string) []string {
	var files []string
	for line := range strings.Lines(maps) {
		line, deleted := strings.CutSuffix(line, " (deleted)\n")
		mapping, path, _ := strings.Cut(line, "/")
		// Shared memory and generated code also show as deleted files.
		if deleted && strings.Contains(mapping, " r-xp ") && !strings.HasPrefix(path, "memfd:") && path != "dev/zero" {
			files = append(files, "/"+path)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// UpdateWarnings reports a server that still runs a binary or library which an update has replaced.
func UpdateWarnings(pid int, remedy string) ([]engine.Warning, error) {
	files, err := DeletedFiles(pid)
	if len(files) == 0 {
		return nil, err
	}
	text := "an update takes effect only after a restart: the server still runs the old " + engine.JoinFew(files)
	return []engine.Warning{warning.RestartPending.If(true).With(text, remedy)}, nil
}
