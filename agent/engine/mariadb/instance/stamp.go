//go:build linux

package instance

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The server does not notice if its tables and its binlog are from different times. If the binlog has a directory of
// its own, the agent therefore syncs a growing number first to the data directory, and then beside the binlog. After
// any crash, the binlog's number lies between Previous and Number of the data directory's stamp.

// stampFile is the stamp in the data directory. It is not part of Meta, from which an earlier release would drop it.
const stampFile = agentfile.DataStamp

// stamp is a stored format. The one beside the binlog has only Number.
type stamp struct {
	Number int64 `json:"number"`
	// Previous is the number that was on disk beside the binlog with the path Binlog.
	Previous int64  `json:"previous,omitempty"`
	Binlog   string `json:"binlog,omitempty"`
	// Mismatch is the reason given to RecordMismatch. It also applies to a binlog in the data directory.
	Mismatch string `json:"mismatch,omitempty"`
	// State is the gtid_binlog_state with which a binlog that is being replaced continues.
	State string `json:"state,omitempty"`
}

// The results of CheckStamps.
var (
	ErrDataReverted   = errors.New("the data directory is older than the binlog")
	ErrBinlogReverted = errors.New("the binlog is older than the data directory")
)

// readStamp returns the zero value for a missing or torn file.
func readStamp(path string) (s stamp) {
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &s) != nil {
		return stamp{}
	}
	return s
}

func (in *Instance) writeStamp(path string, s stamp) error {
	text, _ := json.Marshal(s) // Numbers and strings can always be encoded.
	files, err := dbuser.Open(filepath.Dir(path), in.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Replace(filepath.Base(path), append(text, '\n'), 0o600, true)
}

// binlogStampPath returns "" if the binlog is in the data directory, or its path is unknown.
func (in *Instance) binlogStampPath(was Meta) string {
	if was.Binlog == "" || filesys.SameFile(filepath.Dir(was.Binlog), in.cfg.DataDir) {
		return ""
	}
	return was.Binlog + StampSuffix
}

// CheckStamps fails only after RecordMismatch, or if it is proved that either the data directory or the binlog went
// back without the other.
func (in *Instance) CheckStamps() error {
	before := readStamp(in.Path(stampFile))
	if before.Mismatch != "" {
		return fmt.Errorf("%w: %s", ErrBinlogReverted, before.Mismatch)
	}
	was := in.ReadMeta()
	path := in.binlogStampPath(was)
	if path == "" {
		return nil
	}
	// This order of the three reads needs no lock, so a promotion does not wait for AdvanceStamps.
	logged := readStamp(path).Number
	after := readStamp(in.Path(stampFile))
	isBackup := was.Role == "" && !was.Torn && !in.LossAccepted(was) // A backup has none of the agent's files.
	const format = "%w according to %s, as after the restore of only one disk"
	switch {
	case logged > after.Number && (after.Number > 0 || isBackup):
		return fmt.Errorf(format, ErrDataReverted, path)
	case logged > 0 && logged < before.Previous && before.Binlog == was.Binlog:
		return fmt.Errorf(format, ErrBinlogReverted, path)
	}
	return nil
}

// AdvanceStamps writes the next number, unless that would erase the proof of a revert.
func (in *Instance) AdvanceStamps() error {
	in.stampMu.Lock()
	defer in.stampMu.Unlock()
	was := in.ReadMeta()
	path := in.binlogStampPath(was)
	reverted := in.CheckStamps() != nil
	if path == "" || was.Role == "" || reverted {
		return nil
	}
	if err := filesys.SyncDir(filepath.Dir(path)); err != nil { // The last write may have been interrupted.
		return err
	}
	next := stamp{Previous: readStamp(path).Number, Binlog: was.Binlog}
	// The clock keeps the numbers growing across a clone, which removes both files.
	next.Number = max(next.Previous, readStamp(in.Path(stampFile)).Number, clock.Now().UnixMilli()) + 1
	if err := in.writeStamp(in.Path(stampFile), next); err != nil {
		return err
	}
	return in.writeStamp(path, stamp{Number: next.Number})
}

// RecordMismatch makes CheckStamps fail with ErrBinlogReverted and the reason, until the stamps are removed.
func (in *Instance) RecordMismatch(reason string) error {
	in.stampMu.Lock()
	defer in.stampMu.Unlock()
	s := readStamp(in.Path(stampFile))
	s.Mismatch = reason
	return in.writeStamp(in.Path(stampFile), s)
}

// KeepBinlogState stores a gtid_binlog_state until the stamps are removed, and returns it. If one is stored already, it
// returns that one, because the binlog may have been reset since.
func (in *Instance) KeepBinlogState(state string) (string, error) {
	in.stampMu.Lock()
	defer in.stampMu.Unlock()
	s := readStamp(in.Path(stampFile))
	s.State = cmp.Or(s.State, state)
	return s.State, in.writeStamp(in.Path(stampFile), s)
}

// RemoveStamps declares that the binlog belongs to the data directory.
func (in *Instance) RemoveStamps() error {
	in.stampMu.Lock()
	defer in.stampMu.Unlock()
	return in.removeStampsLocked()
}

func (in *Instance) removeStampsLocked() error {
	for _, path := range []string{in.binlogStampPath(in.ReadMeta()), in.Path(stampFile)} {
		err := os.Remove(path)
		if err == nil {
			err = filesys.SyncDir(filepath.Dir(path))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
