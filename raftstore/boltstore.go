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
	opened  fs.FileInfo  // identifies the open file
	written atomic.Int64 // the ID of a transaction that this process has committed, normally the last
}

var (
	errInUse    = errors.New("in use by another process")
	errReplaced = errors.New("the log file was replaced while this node ran, and may lack what the node has " +
		"acknowledged. See docs/guides/nodes.md")
)

func openBolt(path string, readOnly bool) (*boltStore, error) {
	b := &boltStore{}
	err := recoverDamage(func() (err error) {
		b.BoltStore, err = raftboltdb.New(raftboltdb.Options{
			Path: path, BoltOptions: &bbolt.Options{Timeout: lockTimeout, ReadOnly: readOnly},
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
	if b.opened, err = os.Stat(path); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, withRemedy(err)), b.Close())
	}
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
	id, err := b.lastTransaction()
	if err == nil {
		b.written.Store(id)
	}
	return err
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
