package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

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
