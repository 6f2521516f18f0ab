package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// identityStorage keeps the encoded identity of a node.
type identityStorage interface {
	// load returns nil if nothing was saved.
	load() ([]byte, error)
	save(text []byte) error
}

// identityFile is the file of that name in a data directory: one line of JSON, and one with its checksum. Older
// releases ignore the file, so a node can go back to one; they would take an unknown key in raft.db for damage.
type identityFile struct{ dir string }

func (f identityFile) path() string { return filepath.Join(f.dir, "identity") }

func withChecksum(text []byte) string {
	return fmt.Sprintf("%s\n%08x\n", text, crc32.Checksum(text, crcTable()))
}

func (f identityFile) load() ([]byte, error) {
	content, err := os.ReadFile(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the node's identity: %w", withRemedy(err))
	}
	text, _, _ := bytes.Cut(content, []byte("\n"))
	if string(content) != withChecksum(text) {
		return nil, damagedFile(f.path(), errors.New("its checksum is wrong"))
	}
	return text, nil
}

// save replaces the file atomically: a crash leaves either the old or the new version.
func (f identityFile) save(text []byte) error {
	return WriteFile(f.path(), []byte(withChecksum(text)))
}

// identityKey keeps the identity of a node that has Options.Stores instead of a directory.
type identityKey struct{ stable raft.StableStore }

const keyIdentity = "Identity"

func (k identityKey) load() ([]byte, error) {
	text, err := k.stable.Get([]byte(keyIdentity))
	if err != nil && isNotFound(err) {
		return nil, nil
	}
	return text, err
}

func (k identityKey) save(text []byte) error { return k.stable.Set([]byte(keyIdentity), text) }

// watchedIdentity treats a failed or slow write of the identity as a disk fault, as for a vote.
type watchedIdentity struct {
	identityStorage
	disk *disk
}

func (w watchedIdentity) save(text []byte) error {
	return w.disk.mustSucceed("write the node's identity", func() error { return w.identityStorage.save(text) })
}
