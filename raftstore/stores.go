package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Stores holds raft's persistent state. Open creates it in a directory. Tests may supply their own, see package
// raftstoretest.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Close     func() error
}

const (
	logFile = "raft.db"

	// The directory's lock is usually held by an earlier run of this program that is still shutting down.
	lockTimeout = time.Second

	// If the newest snapshot is corrupt, the previous one is usable as long as the log reaches back to it.
	snapshotsKept = 2
)

// openStores creates or opens the files in dir, exclusively. It verifies the whole log before writing to it.
func openStores(dir string, log hclog.Logger) (*Stores, error) {
	path := filepath.Join(dir, logFile)
	first, err := isFirstStart(dir, path)
	if err == nil && !first {
		err = checkStores(dir, path, log)
	}
	if err != nil {
		return nil, err
	}
	bolt, err := openBolt(path, false)
	if err != nil {
		return nil, err
	}
	// Sync the log's directory entry, so that the first vote cannot be lost. This must precede creating the
	// snapshot directory, which marks that a log exists: see isFirstStart.
	if err := filesys.SyncDir(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("write to %s: %w", dir, withRemedy(err)), bolt.Close())
	}
	snapshots, err := openSnapshots(dir, log)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the snapshots in %s: %w", dir, withRemedy(err)), bolt.Close())
	}
	stable := boltStable{checkedStable{bolt}, bolt}
	return &Stores{Log: checkedLog{bolt}, Stable: stable, Snapshots: snapshots, Close: bolt.Close}, nil
}

// isFirstStart reports whether the node starts for the first time. It fails if the node has run before but its
// log is missing or empty, because a new log would lose its votes and acknowledged entries.
func isFirstStart(dir, path string) (bool, error) {
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("look for the log: %w", withRemedy(err))
	}
	if err == nil && info.Size() > 0 && (info.Size() >= initialFileSize() || !hasBoltPrefix(path)) {
		return false, nil
	}
	if err := mustBeFirstStart(dir, path); err != nil {
		return true, err
	}
	if err == nil && info.Size() > 0 {
		// The first start was interrupted, for example by a full disk, before bbolt had initialized its file.
		return true, os.Truncate(path, 0)
	}
	return true, nil
}

// hasBoltPrefix reports whether a file starts with bbolt's magic number or holds only zeros.
func hasBoltPrefix(path string) bool {
	text, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	isHead := len(text) >= pageHeaderSize+4 && binary.NativeEndian.Uint32(text[pageHeaderSize:]) == boltMagic
	return isHead || len(bytes.Trim(text, "\x00")) == 0
}

// initialFileSize is the size of a new bbolt file. A shorter file has never held data.
func initialFileSize() int64 { return 4 * int64(os.Getpagesize()) }

// mustBeFirstStart fails if an earlier start got far enough to acknowledge anything.
func mustBeFirstStart(dir, path string) error {
	if _, err := os.Stat(filepath.Join(dir, snapshotDir)); err == nil {
		return damagedFile(path, errors.New("it is missing or empty, although this node has run before"))
	}
	return nil
}

// checkStores verifies all stored data, while no other process can write.
func checkStores(dir, path string, log hclog.Logger) error {
	bolt, err := openBolt(path, true)
	if errors.Is(err, errInUse) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	used, why := checkBolt(path)
	switch {
	case why != nil && isSystemError(why):
		err = fmt.Errorf("read %s: %w", path, withRemedy(why))
	case why != nil:
		err = damagedFile(path, why) // more detailed than bbolt's error
	case errors.Is(err, ErrDamaged):
		err = damagedFile(path, err)
	case err != nil: // a system error, not corruption
	case !used:
		err = mustBeFirstStart(dir, path)
	default:
		err = recoverDamage(func() error { return checkIntegrity(dir, checkedLog{bolt}, checkedStable{bolt}, log) })
	}
	if bolt == nil {
		return err
	}
	return errors.Join(err, bolt.Close())
}

// isSystemError distinguishes OS errors, such as too many open files, from corruption. They are no reason to
// replace a node.
func isSystemError(err error) bool {
	var path *fs.PathError
	var errno syscall.Errno
	return errors.As(err, &path) || errors.As(err, &errno)
}
