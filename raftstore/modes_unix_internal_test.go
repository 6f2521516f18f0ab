//go:build unix

package raftstore

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// No file in the directory is accessible to other users, regardless of the umask and of modes left by earlier
// releases.
func TestModes(t *testing.T) {
	dir, _ := populatedDir(t)
	opens := func() checkedSnapshots {
		s, err := openSnapshots(dir, newRaftLog(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := opens()
	_, address := raft.NewInmemTransport("a")
	sink, err := s.Create(raft.SnapshotVersionMax, 99, 9, raft.Configuration{}, 1, address)
	if err != nil {
		t.Fatal(err)
	}
	closedToOthers(t, dir) // also while it is being written
	_, err = sink.Write([]byte("state"))
	if err = errors.Join(err, sink.Close()); err != nil {
		t.Fatal(err)
	}
	closedToOthers(t, dir)
	state := filepath.Join(dir, snapshotDir, sink.ID(), snapshotState)
	if err := errors.Join(os.Chmod(state, 0o644), os.Chmod(filepath.Dir(state), 0o755)); err != nil {
		t.Fatal(err)
	}
	opens()
	closedToOthers(t, dir)
}

func closedToOthers(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == dir { // created by the caller
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
