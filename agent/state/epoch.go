package state

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// EpochFile is one instance's durable state (rule R7). It is replaced atomically: write a temporary file, sync,
// rename, sync the directory. A crash leaves either the old or the new content.
type EpochFile struct {
	path string
}

// storedEpoch is the file's content. Sum is a checksum of File, to detect corruption.
type storedEpoch struct {
	Format int             `json:"format"`
	File   json.RawMessage `json:"file"`
	Sum    string          `json:"sha256"`
}

// epochContent gives lease.File stable names on disk.
type epochContent struct {
	Pair               string            `json:"pair"`
	Name               string            `json:"name"`
	Epoch              protocol.Epoch    `json:"epoch"`
	Primary            string            `json:"primary"`
	Mirror             string            `json:"mirror"`
	Revision           protocol.Revision `json:"revision"`
	Longest            time.Duration     `json:"longest_lease_ns"`
	Released           protocol.Epoch    `json:"released"`
	ReleasedEverything bool              `json:"released_everything"`
	Timing             lease.Timing      `json:"timing"`
	Peer               lease.Peer        `json:"peer"`
	Override           bool              `json:"override,omitempty"`
	Duplicate          bool              `json:"duplicate,omitempty"`
	Recloned           string            `json:"recloned,omitempty"`
	Data               lease.DataFile    `json:"data,omitzero"`
	Hosts              *lease.Roster     `json:"hosts,omitempty"`
	Followed           protocol.Epoch    `json:"followed,omitempty"`
	Site               lease.SiteFile    `json:"site,omitzero"`
}

// A file has rosterFormat only while its pair has replicas. An older agent must refuse such a file, because it would
// ignore rules R22 and R23, but it can still read the files of all other pairs.
const (
	epochFormat  = 1
	rosterFormat = 2
)

// Load reads the file; known is false if there is none. A corrupt file is an error: treating it as missing would
// make the agent forget which epochs it has released.
func (f EpochFile) Load() (file lease.File, known bool, err error) {
	raw, err := filesys.Read(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return lease.File{}, false, nil
	}
	if err != nil {
		return lease.File{}, false, fmt.Errorf("read epoch file: %w", err)
	}
	var stored storedEpoch
	if err := json.Unmarshal(raw, &stored); err != nil {
		return lease.File{}, false, f.damagedError(err.Error())
	}
	if stored.Format != epochFormat && stored.Format != rosterFormat {
		return lease.File{}, false, fmt.Errorf("epoch file %s has format %d, this agent knows %d: upgrade the agent",
			f.path, stored.Format, rosterFormat)
	}
	if hashHex(stored.File) != stored.Sum {
		return lease.File{}, false, f.damagedError("checksum mismatch")
	}
	var c epochContent
	if err := json.Unmarshal(stored.File, &c); err != nil {
		return lease.File{}, false, f.damagedError(err.Error())
	}
	return lease.File(c), true, nil
}

func (f EpochFile) damagedError(why string) error {
	return fmt.Errorf("epoch file %s is damaged (%s): move it away only if this host's database is stopped "+
		"and another host serves the pair; the agent then waits one lease and asks the witness", f.path, why)
}

// Save returns when the content is on disk.
func (f EpochFile) Save(file lease.File) error {
	content, err := json.Marshal(epochContent(file))
	if err != nil {
		return fmt.Errorf("encode epoch file: %w", err)
	}
	format := epochFormat
	if file.Hosts != nil {
		format = rosterFormat
	}
	raw, err := json.Marshal(storedEpoch{Format: format, File: content, Sum: hashHex(content)})
	if err != nil {
		return fmt.Errorf("encode epoch file: %w", err)
	}
	if _, err := replaceEvenIfFull(f.path, append(raw, '\n'), true); err != nil {
		return fmt.Errorf("save epoch file: %w", err)
	}
	return nil
}

// Reserve allocates the space that Save needs on a full disk; Save does so too. It must not run concurrently with
// Save. CheckSave reports a failure as soon as it matters.
func (f EpochFile) Reserve() { reserveSpace(f.path) }

// CheckSave is a dry run of Save on a scratch file. full means that Save depends on its reserved space. It may
// run concurrently with Save.
func (f EpochFile) CheckSave() (full bool, err error) {
	full, err = replaceEvenIfFull(f.path+checkSuffix, []byte(scratchText), false)
	if err != nil || !full {
		return false, err
	}
	if spare, err := os.Stat(f.path + filesys.SpareSuffix); err != nil || spare.Size() == 0 {
		return true, fmt.Errorf("%s is full, and no space could be reserved in advance", filepath.Dir(f.path))
	}
	return true, nil
}

// CheckSync returns when a write to a scratch file has reached the disk, or has failed. CheckSave reports errors.
func (f EpochFile) CheckSync() {
	if file, err := os.OpenFile(f.path+syncSuffix, os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o600); err == nil {
		_, _ = file.WriteString(scratchText)
		_ = file.Close()
	}
}

const (
	checkSuffix = ".check"
	syncSuffix  = ".check.sync"
	scratchText = "Scratch file of a readiness check.\n"
)

// spareSize fits any epoch file: a pair has at most ten hosts, whose names and addresses take at most 1 KB each.
const spareSize = 16 << 10

// replaceEvenIfFull falls back on the file's reserved space, and reports whether it had to.
func replaceEvenIfFull(path string, content []byte, durable bool) (full bool, err error) {
	err = filesys.Replace(path, content, durable)
	if err == nil {
		reserveSpace(path)
	}
	if !filesys.IsFull(err) {
		return false, err
	}
	dir, failed := os.OpenRoot(filepath.Dir(path))
	if failed == nil {
		defer dir.Close()
		failed = filesys.ReplaceFromSpare(dir, filepath.Base(path), content)
	}
	if failed != nil {
		return true, err // the full disk is the cause
	}
	return true, nil
}

func reserveSpace(path string) {
	if dir, err := os.OpenRoot(filepath.Dir(path)); err == nil {
		defer dir.Close()
		_ = filesys.Reserve(dir, filepath.Base(path), spareSize) // CheckSave reports a failure
	}
}

// Remove deletes the files of a removed pair.
func (f EpochFile) Remove() error {
	if err := filesys.Remove(f.path); err != nil {
		return fmt.Errorf("remove epoch file: %w", err)
	}
	for _, suffix := range []string{filesys.SpareSuffix, checkSuffix, checkSuffix + filesys.SpareSuffix, syncSuffix} {
		_ = filesys.Remove(f.path + suffix) // a leftover file is harmless
	}
	return filesys.SyncDir(filepath.Dir(f.path))
}

func hashHex(b []byte) string {
	h := sha256.Sum256(b)
	return hex.EncodeToString(h[:])
}
