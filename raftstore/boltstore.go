package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// boltStore is raft-boltdb's store with two additions: it writes a vote in one transaction instead of three, each of
// which costs two syncs, and it notices when its file is overwritten with an older copy.
type boltStore struct {
	*raftboltdb.BoltStore
	db      *bbolt.DB    // of BoltStore
	file    *os.File     // of db
	written atomic.Int64 // the ID of a transaction that this process has committed, normally the last
	retired atomic.Bool  // see retire
}

var (
	errInUse    = errors.New("in use by another process")
	errReplaced = errors.New("the log file was replaced or deleted while this node ran. See docs/guides/nodes.md")
)

func openBolt(path string, readOnly bool) (*boltStore, error) {
	b := &boltStore{}
	openFile := func(name string, flag int, mode fs.FileMode) (_ *os.File, err error) {
		b.file, err = os.OpenFile(name, flag, mode)
		return b.file, err
	}
	err := recoverDamage(func() (err error) {
		b.BoltStore, err = raftboltdb.New(raftboltdb.Options{
			Path: path, BoltOptions: &bbolt.Options{Timeout: lockTimeout, ReadOnly: readOnly, OpenFile: openFile},
		})
		return err
	})
	if errors.Is(err, bbolt.ErrTimeout) { //nolint:staticcheck // bbolt/errors is not in the import table
		return nil, fmt.Errorf("%s is %w", path, errInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, withRemedy(err))
	}
	b.db = databaseOf(b.BoltStore)
	return b, nil
}

// databaseOf returns the database that a store has opened. raft-boltdb v2.3.0 offers neither that nor transactions. If
// an upgrade changes the field, every test that opens a data directory panics here.
func databaseOf(store *raftboltdb.BoltStore) *bbolt.DB {
	field := reflect.ValueOf(store).Elem().FieldByName("conn")
	if field.Type() != reflect.TypeFor[*bbolt.DB]() {
		panic("raft-boltdb no longer keeps its database in the field conn")
	}
	return (*bbolt.DB)(field.UnsafePointer())
}

// write runs one transaction. It refuses to build on an older copy of the file, which would hide the loss.
func (b *boltStore) write(commit func() error) error {
	if _, err := b.lastTransaction(); err != nil {
		return err
	}
	if err := commit(); err != nil {
		return err
	}
	if b.retired.Load() {
		return errReplaced
	}
	id, err := b.lastTransaction()
	if err == nil {
		b.written.Store(id)
	}
	return err
}

// retire returns the content of the open file. Later writes fail, so it includes all that ever succeed.
func (b *boltStore) retire() ([]byte, error) {
	b.retired.Store(true)
	if b.checkCurrent() != nil {
		return nil, errors.New("it was overwritten")
	}
	// Tx.WriteTo would renumber the meta pages, which checkBolt takes for damage. A raw copy must exclude writers.
	tx, err := b.db.Begin(true)
	if err != nil {
		return nil, err
	}
	content := make([]byte, tx.Size())
	_, err = b.file.ReadAt(content, 0)
	return content, errors.Join(err, tx.Rollback())
}

// isFile reports whether other is the open file.
func (b *boltStore) isFile(other fs.FileInfo) bool {
	opened, err := b.file.Stat()
	return err != nil || os.SameFile(opened, other) // an error proves no replacement
}

// lastTransaction returns errReplaced if the open file no longer holds what this process has written.
func (b *boltStore) lastTransaction() (id int64, err error) {
	written := b.written.Load()
	err = b.db.View(func(tx *bbolt.Tx) error {
		if id = int64(tx.ID()); id < written {
			return errReplaced
		}
		return nil
	})
	return id, err
}

func (b *boltStore) checkCurrent() error {
	_, err := b.lastTransaction()
	return err
}

func (b *boltStore) StoreLog(entry *raft.Log) error { return b.StoreLogs([]*raft.Log{entry}) }

func (b *boltStore) StoreLogs(entries []*raft.Log) error {
	return b.write(func() error { return b.BoltStore.StoreLogs(entries) })
}

func (b *boltStore) DeleteRange(first, last uint64) error {
	return b.write(func() error { return b.BoltStore.DeleteRange(first, last) })
}

func (b *boltStore) Set(key, value []byte) error {
	return b.write(func() error { return b.BoltStore.Set(key, value) })
}

func encodeNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// boltStable is the stable store of a data directory. It implements voteWriter.
type boltStable struct {
	checkedStable
	bolt *boltStore
}

func (s boltStable) WriteVote(term uint64, candidate []byte) error {
	values := map[string][]byte{keyTerm: encodeNumber(term), keyVoteTerm: encodeNumber(term), keyVoteCandidate: candidate}
	putAll := func(tx *bbolt.Tx) (err error) {
		for key, value := range values {
			err = errors.Join(err, tx.Bucket([]byte(bucketStable)).Put([]byte(key), withValueSum([]byte(key), value)))
		}
		return err
	}
	return s.bolt.write(func() error { return s.bolt.db.Update(putAll) })
}
