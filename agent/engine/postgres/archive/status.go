//go:build linux

package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

const (
	statusDir = "pg_wal/archive_status"
	// The statuses of a WAL file. It may also have none.
	ready = ".ready"
	done  = ".done"

	segmentNameLength = 24
)

// walFile is a segment in pg_wal. Recycled files, which hold no WAL yet, begin after the end of the WAL.
type walFile struct {
	name     string
	timeline uint32
	begin    pgwal.LSN
	status   string
}

// parseSegmentName reports false for any other file, such as a history file or a partial segment.
func parseSegmentName(name string, segmentSize uint64) (walFile, bool) {
	begin, ok := pgwal.SegmentStart(name, segmentSize)
	if !ok || len(name) != segmentNameLength {
		return walFile{}, false
	}
	timeline, err := strconv.ParseUint(name[:8], 16, 32)
	return walFile{name: name, timeline: uint32(timeline), begin: begin}, err == nil
}

// parseListing joins the names in archive_status and in pg_wal, and returns the segments in the archiver's order. The
// statuses must have been listed first, or a segment that was recycled in between would seem to have none.
func parseListing(statuses, names []string, segmentSize uint64) []walFile {
	statusOf := map[string]string{}
	for _, entry := range statuses {
		if name, ok := strings.CutSuffix(entry, done); ok {
			statusOf[name] = done
		} else if name, ok := strings.CutSuffix(entry, ready); ok && statusOf[name] == "" {
			statusOf[name] = ready
		}
	}
	var files []walFile
	for _, name := range slices.Sorted(slices.Values(names)) {
		if file, ok := parseSegmentName(name, segmentSize); ok {
			file.status = statusOf[name]
			files = append(files, file)
		}
	}
	return files
}

func listSegments(in *instance.Instance, segmentSize uint64) ([]walFile, error) {
	var names [2][]string
	for i, dir := range []string{statusDir, "pg_wal"} {
		entries, err := os.ReadDir(in.Path(dir))
		if err != nil {
			return nil, fmt.Errorf("list unarchived WAL: %w", err)
		}
		for _, entry := range entries {
			names[i] = append(names[i], entry.Name())
		}
	}
	return parseListing(names[0], names[1], segmentSize), nil
}

// findUnarchived returns the LSN before which a primary has archived every segment. On its current timeline, a
// complete segment without a status was written before archiving was turned on.
func findUnarchived(files []walFile, end pgwal.Point, segmentSize uint64) pgwal.LSN {
	oldest := end.At - end.At%pgwal.LSN(segmentSize)
	for _, file := range files {
		if file.status == ready || (file.status == "" && file.timeline < end.Timeline) {
			oldest = min(oldest, file.begin)
		}
	}
	return oldest
}

// changeStatus gives segments another status, or none, durably.
func changeStatus(in *instance.Instance, status string, files ...walFile) error {
	if len(files) == 0 {
		return nil
	}
	dir, err := dbuser.Open(in.Path(statusDir), in.User)
	if err != nil {
		return err
	}
	defer dir.Close()
	for _, file := range files {
		if status != "" {
			if err := dir.Write(file.name+status, nil, 0o600, false); err != nil {
				return err
			}
		}
		if file.status == "" || file.status == status {
			continue
		}
		if err := dir.Root.Remove(file.name + file.status); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("change the archive status of %s: %w", file.name, err)
		}
	}
	return dir.Sync(".")
}
