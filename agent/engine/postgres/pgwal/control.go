package pgwal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// Control holds the fields of pg_control that the engine uses.
type Control struct {
	SystemID    string
	State       string // "in production", "shut down", "shut down in recovery", ...
	Checkpoint  Point  // where the last checkpoint record begins
	Redo        LSN    // where replay from that checkpoint begins
	MinRecovery Point  // a standby is not consistent before this point
	// SettledXID is above the transactions that had ended before the checkpoint began; 0 if unknown.
	SettledXID uint32
	// Backup is true while a base backup was restored but not yet replayed to its end.
	Backup bool
	// Damaged is true if the file's checksum is wrong.
	Damaged bool
	// Rewindable means that pg_rewind can find the pages that changed.
	Rewindable  bool
	Checksums   bool // data pages have checksums
	SegmentSize uint64
	// Logical means that the WAL was written with wal_level = logical, whatever a standby's own setting is.
	Logical bool
	// Required holds a standby's minimum value for each of RequiredSettings.
	Required [pgconf.RequiredCount]int
}

// Least returns the furthest WAL position that the directory is known to have reached.
func (c Control) Least() Point {
	if c.MinRecovery.At > c.Checkpoint.At {
		return c.MinRecovery
	}
	return c.Checkpoint
}

// LastPrimary reports whether the directory last ran as a primary. A standby and pg_rewind leave other states. A base
// backup has the primary's state, and must be recognized by other files.
func (c Control) LastPrimary() bool {
	switch c.State {
	case "in production", "shutting down", "shut down", "in crash recovery":
		return !c.Backup
	default:
		return false
	}
}

// ParseControl parses the output of pg_controldata, including its standard error.
func ParseControl(text string) (Control, error) {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
	}
	var wrong []error
	place := func(name string) LSN {
		l, err := ParseLSN(fields[name])
		if err != nil {
			wrong = append(wrong, fmt.Errorf("%s: %w", name, err))
		}
		return l
	}
	number := func(name string) uint64 {
		n, err := strconv.ParseUint(fields[name], 10, 64)
		if err != nil {
			wrong = append(wrong, fmt.Errorf("%s: %w", name, err))
		}
		return n
	}
	var required [pgconf.RequiredCount]int
	for i, s := range pgconf.RequiredSettings() {
		required[i] = int(number(s.Label))
	}
	c := Control{
		Required: required,
		SystemID: fields["Database system identifier"],
		State:    fields["Database cluster state"],
		Checkpoint: Point{
			Timeline: uint32(number("Latest checkpoint's TimeLineID")),
			At:       place("Latest checkpoint location"),
		},
		MinRecovery: Point{
			Timeline: uint32(number("Min recovery ending loc's timeline")),
			At:       place("Minimum recovery ending location"),
		},
		Backup: place("Backup start location") != 0 ||
			fields["End-of-backup record required"] == "yes",
		Damaged:     strings.Contains(text, "CRC checksum does not match"),
		Rewindable:  fields["wal_log_hints setting"] == "on" || number("Data page checksum version") != 0,
		Logical:     fields["wal_level setting"] == "logical",
		Checksums:   number("Data page checksum version") != 0,
		SegmentSize: number("Bytes per WAL segment"),
	}
	c.Redo, _ = ParseLSN(fields["Latest checkpoint's REDO location"])
	// A shutdown checkpoint has no active transaction.
	_, next, _ := strings.Cut(fields["Latest checkpoint's NextXID"], ":")
	for _, text := range []string{fields["Latest checkpoint's oldestActiveXID"], next} {
		xid, _ := strconv.ParseUint(text, 10, 32)
		c.SettledXID = cmp.Or(c.SettledXID, uint32(xid))
	}
	if size := fields["WAL block size"]; size != "" && size != strconv.Itoa(pageSize) && !c.Damaged {
		wrong = append(wrong, fmt.Errorf("the WAL block size is %s bytes, but the agent can read only WAL with %d; use a "+
			"PostgreSQL that was built without --with-wal-blocksize", size, pageSize))
	}
	if c.SystemID == "" || c.SegmentSize == 0 {
		wrong = append(wrong, errors.New("no database system identifier or segment size in it; "+
			"if this is a standby, replace its data with witnessctl pair reclone"))
	}
	return c, errors.Join(wrong...)
}

// IsControlIntact reports whether the content of a pg_control has a correct checksum. That follows the last field,
// whose offset depends on the version, so every offset is tried.
func IsControlIntact(control []byte) bool {
	const minSize, maxSize = 256, 512
	table := crc32.MakeTable(crc32.Castagnoli)
	for end, sum := 4, uint32(0); end+4 <= min(len(control), maxSize); end += 4 {
		sum = crc32.Update(sum, table, control[end-4:end])
		if end >= minSize && sum == binary.NativeEndian.Uint32(control[end:]) {
			return true
		}
	}
	return false
}

// DataClosed reports whether pg_control records a clean shutdown. Clients are waiting, so it reads the file directly.
// In every version it starts with the system identifier, two version numbers and the state.
func DataClosed(dataDir string) bool {
	const (
		stateAt            = 16
		shutDown           = 1
		shutDownInRecovery = 2
	)
	f, err := os.Open(dataDir + "/global/pg_control")
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, stateAt+4)
	if _, err := io.ReadFull(f, head); err != nil {
		return false
	}
	state := binary.NativeEndian.Uint32(head[stateAt:])
	return state == shutDown || state == shutDownInRecovery
}

// WithCheckpointTimeline returns a PostgreSQL 15 pg_control whose last checkpoint is labelled with another timeline.
//
// pg_rewind 15 takes the target's timeline from its last checkpoint. A primary that was lost before the first
// checkpoint after its promotion still has the previous timeline there, so pg_rewind looks for its WAL under the wrong
// file names. Later versions also consider the minimum recovery point's timeline, and this gives version 15 the same
// input. No server ever reads the result: pg_rewind replaces the file with the source's. The alternative, a checkpoint
// in single-user mode, would replay all WAL a second time.
func WithCheckpointTimeline(control []byte, from, to uint32) ([]byte, error) {
	const (
		timelineOffset = 48
		checksumOffset = 288
	)
	order := binary.NativeEndian
	table := crc32.MakeTable(crc32.Castagnoli)
	if len(control) < checksumOffset+4 || order.Uint32(control[timelineOffset:]) != from ||
		order.Uint32(control[checksumOffset:]) != crc32.Checksum(control[:checksumOffset], table) {
		return nil, errors.New("pg_control does not have the layout of PostgreSQL 15 on a 64-bit system")
	}
	control = slices.Clone(control)
	order.PutUint32(control[timelineOffset:], to)
	order.PutUint32(control[checksumOffset:], crc32.Checksum(control[:checksumOffset], table))
	return control, nil
}
