package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	snapshotDir      = "snapshots" // raft's name for it
	unfinishedSuffix = ".tmp"      // raft's suffix for an unfinished snapshot
	snapshotMeta     = "meta.json"
	snapshotState    = "state.bin"
	snapshotSum      = "meta.sum"
	snapshotSumTag   = "witnessd-snapshot-meta 1 %08x\n"
)

// checkedSnapshots adds a metadata checksum, in a separate file, to raft's file snapshots. Raft checksums only
// the state, but a corrupt index would skip entries and a corrupt member name would miscount the quorum. Damaged
// snapshots are skipped; checkIntegrity verifies that the log reaches back to the previous one.
//
// A failed snapshot (a full disk, for example) is removed, because raft would let them pile up.
type checkedSnapshots struct {
	*raft.FileSnapshotStore
	dir string
	log hclog.Logger
}

func openSnapshots(dir string, log hclog.Logger) (checkedSnapshots, error) {
	s := checkedSnapshots{dir: filepath.Join(dir, snapshotDir), log: log}
	err := removeAll(s.dir, "*"+unfinishedSuffix)
	if err = errors.Join(err, checkWritable(s.dir)); err != nil {
		return s, err
	}
	s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log)
	if err != nil {
		return s, err
	}
	return s, restrictModes(s.dir) // earlier releases left them accessible to other users
}

// restrictModes removes group and world permissions. Raft creates its files according to the umask.
func restrictModes(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.Chmod(path, 0o700)
		case e.Type().IsRegular():
			return os.Chmod(path, 0o600)
		}
		return nil
	})
}

// removeAll removes the directory's entries that match a pattern. The directory's path is not treated as a
// pattern.
func removeAll(dir, pattern string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if ok, _ := path.Match(pattern, e.Name()); ok {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// checkWritable performs the same write test as raft, but preserves the error's type.
func checkWritable(dir string) error {
	if err := filesys.MkdirAll(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "try")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// metaSum returns a checksum of the metadata known before the state is written. The size and the state's checksum
// are verified against the state instead.
func metaSum(m raft.SnapshotMeta) (string, error) {
	m.Size = 0
	m.Peers = nil
	text, err := json.Marshal(m)
	return fmt.Sprintf(snapshotSumTag, crc32.Checksum(text, crcTable())), err
}

func (s checkedSnapshots) Create(
	version raft.SnapshotVersion, index, term uint64, group raft.Configuration, groupIndex uint64, by raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, group, groupIndex, by)
	if err != nil {
		return nil, errors.Join(err, removeAll(s.dir, fmt.Sprintf("%d-%d-*%s", term, index, unfinishedSuffix)))
	}
	dir := filepath.Join(s.dir, sink.ID()+unfinishedSuffix)
	sum, err := metaSum(raft.SnapshotMeta{
		Version: version, ID: sink.ID(), Index: index, Term: term, Configuration: group, ConfigurationIndex: groupIndex,
	})
	if err == nil {
		err = writeSynced(filepath.Join(dir, snapshotSum), sum)
	}
	// Restrict access before any state is written. Raft creates no further files here.
	if err = errors.Join(err, restrictModes(dir)); err != nil {
		return nil, errors.Join(err, sink.Cancel(), os.RemoveAll(dir))
	}
	return snapshotSink{sink, dir}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	dir string // until it is finished
}

func (s snapshotSink) Close() error  { return s.removedIf(s.SnapshotSink.Close()) }
func (s snapshotSink) Cancel() error { return s.removedIf(s.SnapshotSink.Cancel()) }

func (s snapshotSink) removedIf(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// List returns the intact snapshots, newest first. It reads them in full, because raft refuses to start,
// regardless of the log, if it can restore none of the listed snapshots.
func (s checkedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, err
	}
	whole := []*raft.SnapshotMeta{}
	for _, m := range all {
		_, content, err := s.Open(m.ID)
		if err == nil {
			err = content.Close()
		}
		if err != nil {
			s.log.Warn("damaged snapshot skipped", "snapshot", filepath.Join(s.dir, m.ID), "error", err)
			continue
		}
		whole = append(whole, m)
	}
	return whole, nil
}

func (s checkedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, content, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if m.ID != id {
		err = fmt.Errorf("%s is %w: its stored ID is %s", id, ErrDamaged, m.ID)
	} else {
		err = s.check(m)
	}
	if err != nil {
		return nil, nil, errors.Join(err, content.Close())
	}
	return m, content, nil
}

// check compares a snapshot's metadata with its checksum, directory name and state size.
func (s checkedSnapshots) check(m *raft.SnapshotMeta) error {
	dir := filepath.Join(s.dir, m.ID)
	if info, err := os.Stat(filepath.Join(dir, snapshotState)); err != nil || info.Size() != m.Size {
		return fmt.Errorf("%s is %w: its size is not the recorded one (%d)", snapshotState, ErrDamaged, m.Size)
	}
	if !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
		return fmt.Errorf("%s is %w: it records index %d of term %d", snapshotMeta, ErrDamaged, m.Index, m.Term)
	}
	got, err := os.ReadFile(filepath.Join(dir, snapshotSum))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // written by an earlier release
	}
	want, sumErr := metaSum(*m)
	if err = errors.Join(err, sumErr); err != nil {
		return err
	}
	if string(got) != want {
		return fmt.Errorf("%s is %w: its checksum is wrong", snapshotMeta, ErrDamaged)
	}
	return nil
}

// highestIndex returns the highest index of any snapshot, intact or not, from the directory names.
func (s checkedSnapshots) highestIndex() (highest uint64, err error) {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		highest = max(highest, snapshotIndexOf(e))
	}
	return highest, err
}

// snapshotIndexOf returns the index in the name of a finished snapshot, or 0.
func snapshotIndexOf(e fs.DirEntry) uint64 {
	var term, index, at uint64
	n, _ := fmt.Sscanf(e.Name(), "%d-%d-%d", &term, &index, &at)
	if n != 3 || !e.IsDir() || strings.HasSuffix(e.Name(), unfinishedSuffix) {
		return 0
	}
	return index
}
