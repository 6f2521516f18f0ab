package raftstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Snapshot writes the state machine to disk now and compacts the log. Raft does this automatically every 8192
// entries.
func (s *Store) Snapshot(ctx context.Context) error {
	return s.runRequest(ctx, func() error {
		err := s.raft.Snapshot().Error()
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	})
}

// A backup consists of a header line, the snapshot's index, term and length, the snapshot, and a checksum over
// all of these, which detects truncation.
const (
	backupHeader = "witnessd-backup 1\n"

	// A state of this size would not fit into a node's memory twice.
	maxBackupSize = 1 << 32
)

type backupMeta struct{ Index, Term, Size uint64 }

func crcTable() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// BackupSnapshot takes a snapshot on this node and writes it out for Restore. A follower's snapshot may lack the
// leader's latest entries.
func (s *Store) BackupSnapshot(ctx context.Context, w io.Writer) error {
	var taken raft.SnapshotFuture
	err := s.runRequest(ctx, func() error {
		taken = s.raft.Snapshot()
		return taken.Error()
	})
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	meta, content, err := taken.Open()
	if err != nil {
		return fmt.Errorf("open the snapshot: %w", err)
	}
	err = writeBackup(w, backupMeta{meta.Index, meta.Term, uint64(meta.Size)}, content)
	return errors.Join(err, content.Close())
}

func writeBackup(w io.Writer, meta backupMeta, content io.Reader) error {
	sum := crc32.New(crcTable())
	all := io.MultiWriter(w, sum)
	_, err := io.WriteString(all, backupHeader)
	if err == nil {
		err = binary.Write(all, binary.BigEndian, meta)
	}
	if err == nil {
		_, err = io.CopyN(all, content, int64(meta.Size))
	}
	if err == nil {
		err = binary.Write(w, binary.BigEndian, sum.Sum32())
	}
	if err != nil {
		return fmt.Errorf("write the backup: %w", err)
	}
	return nil
}

func readBackup(r io.Reader) (meta backupMeta, content []byte, err error) {
	sum := crc32.New(crcTable())
	all := io.TeeReader(r, sum)
	head := make([]byte, len(backupHeader))
	if _, err := io.ReadFull(all, head); err != nil || string(head) != backupHeader {
		return meta, nil, errors.New("this is not a backup of this program, or one of a newer program: use another backup")
	}
	if err := binary.Read(all, binary.BigEndian, &meta); err != nil || meta.Size > maxBackupSize {
		return meta, nil, errors.New("the backup is damaged: its header is invalid: use another backup")
	}
	var buf bytes.Buffer
	if _, err := io.CopyN(&buf, all, int64(meta.Size)); err != nil {
		return meta, nil, fmt.Errorf("the backup is damaged: it ends too early (%w): use another backup", err)
	}
	want := sum.Sum32()
	var got uint32
	if err := binary.Read(r, binary.BigEndian, &got); err != nil || got != want {
		return meta, nil, errors.New("the backup is damaged: its checksum is wrong: use another backup")
	}
	return meta, buf.Bytes(), nil
}

// A Restoration holds the parameters of Restore.
type Restoration struct {
	Dir    string    // must be empty or missing
	Self   Server    // becomes the only member of the new group
	Backup io.Reader // as BackupSnapshot wrote it

	Insecure bool // mode of the node that will use Dir, see [Options]

	// Machine must be empty and is discarded afterwards. Entry, if not nil, is called once the backup is loaded
	// into Machine. Its result is applied as the new group's first entry, to make the changes that a restore
	// requires.
	Machine Machine
	Entry   func() ([]byte, error)

	Logger *slog.Logger
}

// Restore creates the directory of a new single-node group from a backup, and returns the result of applying
// Entry. The node must be stopped. The other nodes are then started with empty directories and added with
// AddServer.
//
// The new group has a new identity, so it and the old group reject each other. The old nodes must still be
// stopped, because a majority of them would keep making decisions.
func Restore(r Restoration) (result any, err error) {
	meta, content, err := readBackup(r.Backup)
	if err != nil {
		return nil, err
	}
	if err := mustBeEmpty(r.Dir); err != nil {
		return nil, err
	}
	state := snapshot{}
	state.applied, err = restoreMachine(r.Machine, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	// The new group continues above the old index and term, which clients may have seen.
	meta.Index++
	meta.Term = max(meta.Term+1, newGroupTerm())
	if r.Entry != nil {
		entry, err := r.Entry()
		if err != nil {
			return nil, err
		}
		result = r.Machine.Apply(meta.Index, meta.Term, entry)
		state.applied = meta.Index
	}
	state.write, err = r.Machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot the restored state: %w", err)
	}
	if err := r.writeGroup(meta, state); err != nil {
		return nil, fmt.Errorf("write the new group to %s (empty it before trying again): %w", r.Dir, err)
	}
	return result, nil
}

// newGroupTerm returns a term above all terms of the old group and of any other group restored from the same
// backup: no group sustains more than one election per second. Raft compares entries only by index and term, so
// this keeps an old node's entry from being mistaken for one of the new group.
func newGroupTerm() uint64 { return uint64(max(0, clock.Now().Unix())) }

// writeGroup writes the format last: a directory without it is refused by Open.
func (r Restoration) writeGroup(meta backupMeta, state snapshot) error {
	logger := r.Logger
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	stores, err := openStores(r.Dir, newRaftLog(logger))
	if err != nil {
		return err
	}
	self := Server{ID: r.Self.ID, Address: r.Self.Address}.toRaft()
	group := raft.Configuration{Servers: []raft.Server{self}}
	_, addresses := raft.NewInmemTransport(raft.ServerAddress(r.Self.Address)) // only encodes addresses
	sink, err := stores.Snapshots.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, group, meta.Index, addresses)
	if err != nil {
		return errors.Join(err, stores.Close())
	}
	if err := state.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel(), stores.Close())
	}
	err = errors.Join(stores.Stable.SetUint64([]byte(keyTerm), meta.Term), writeNewIdentity(r.Dir, r.Self.ID))
	if err = errors.Join(err, stores.Close()); err != nil {
		return err
	}
	return writeFormat(r.Dir, r.Insecure)
}

// Backup is [Store.BackupSnapshot] for a node that may have applied nothing since it started. Raft takes no snapshot
// then, and the newest one is the current state.
func (s *Store) Backup(ctx context.Context, w io.Writer) error {
	err := s.BackupSnapshot(ctx, w)
	if !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	snapshots, errList := s.stores.Snapshots.List()
	if len(snapshots) == 0 {
		return errors.Join(err, errList)
	}
	meta, content, err := s.stores.Snapshots.Open(snapshots[0].ID)
	if err != nil {
		return fmt.Errorf("open the snapshot: %w", err)
	}
	err = writeBackup(w, backupMeta{meta.Index, meta.Term, uint64(meta.Size)}, content)
	return errors.Join(err, content.Close())
}
