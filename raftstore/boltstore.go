package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// boltStore keeps the log, the term and the vote in one bbolt file. The format is that of raft-boltdb, which earlier
// releases use. That library cannot write several keys in one transaction, and each transaction costs two syncs.
type boltStore struct {
	db       *bbolt.DB
	opened   fs.FileInfo // identifies the open file
	encoding *codec.MsgpackHandle
	written  atomic.Int64 // the ID of the last transaction that this process has committed
}

var (
	errInUse       = errors.New("in use by another process")
	errKeyNotFound = errors.New("not found") // raft compares the text
	errReplaced    = errors.New("the log file was replaced while this node ran, and may lack what the node has " +
		"acknowledged. See docs/guides/nodes.md")
)

func openBolt(path string, readOnly bool) (*boltStore, error) {
	b := &boltStore{encoding: &codec.MsgpackHandle{}}
	b.encoding.TimeNotBuiltin = true
	err := recoverDamage(func() error { return b.open(path, readOnly) })
	if errors.Is(err, bbolt.ErrTimeout) { //nolint:staticcheck // bbolt/errors is not in the import table
		return nil, fmt.Errorf("%s is %w", path, errInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, withRemedy(err))
	}
	return b, nil
}

func (b *boltStore) open(path string, readOnly bool) (err error) {
	if b.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, ReadOnly: readOnly}); err != nil {
		return err
	}
	if b.opened, err = os.Stat(path); err == nil && !readOnly {
		err = b.update(func(tx *bbolt.Tx) error {
			_, errLog := tx.CreateBucketIfNotExists([]byte(bucketLog))
			_, errStable := tx.CreateBucketIfNotExists([]byte(bucketStable))
			return errors.Join(errLog, errStable)
		})
	}
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return nil
}

func (b *boltStore) Close() error { return b.db.Close() }

// update commits one transaction. It refuses to build on an older copy of the file, which would hide the loss.
func (b *boltStore) update(change func(*bbolt.Tx) error) error {
	var id int64
	err := b.db.Update(func(tx *bbolt.Tx) error {
		if id = int64(tx.ID()); id <= b.written.Load() {
			return errReplaced
		}
		return change(tx)
	})
	if err == nil {
		b.written.Store(id)
	}
	return err
}

// checkCurrent returns errReplaced if the open file no longer holds what this process has written.
func (b *boltStore) checkCurrent() error {
	written := b.written.Load()
	return b.db.View(func(tx *bbolt.Tx) error {
		if int64(tx.ID()) < written {
			return errReplaced
		}
		return nil
	})
}

func encodeNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (b *boltStore) FirstIndex() (uint64, error) { return b.findIndex((*bbolt.Cursor).First) }
func (b *boltStore) LastIndex() (uint64, error)  { return b.findIndex((*bbolt.Cursor).Last) }

// findIndex returns 0 if the log is empty.
func (b *boltStore) findIndex(seek func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = b.db.View(func(tx *bbolt.Tx) error {
		if key, _ := seek(tx.Bucket([]byte(bucketLog)).Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

// read returns a copy of a value, because bbolt's own is valid only within the transaction.
func (b *boltStore) read(bucket string, key []byte, notFound error) (value []byte, err error) {
	err = b.db.View(func(tx *bbolt.Tx) error {
		if value = bytes.Clone(tx.Bucket([]byte(bucket)).Get(key)); value == nil {
			return notFound
		}
		return nil
	})
	return value, err
}

func (b *boltStore) GetLog(index uint64, entry *raft.Log) error {
	value, err := b.read(bucketLog, encodeNumber(index), raft.ErrLogNotFound)
	if err != nil {
		return err
	}
	return codec.NewDecoderBytes(value, b.encoding).Decode(entry)
}

func (b *boltStore) StoreLog(entry *raft.Log) error { return b.StoreLogs([]*raft.Log{entry}) }

func (b *boltStore) StoreLogs(entries []*raft.Log) error {
	return b.update(func(tx *bbolt.Tx) error {
		log := tx.Bucket([]byte(bucketLog))
		for _, entry := range entries {
			var value []byte
			if err := codec.NewEncoderBytes(&value, b.encoding).Encode(entry); err != nil {
				return err
			}
			if err := log.Put(encodeNumber(entry.Index), value); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *boltStore) DeleteRange(first, last uint64) error {
	return b.update(func(tx *bbolt.Tx) error {
		log := tx.Bucket([]byte(bucketLog))
		var keys [][]byte // collected first, because a deletion can make the cursor skip a key
		cursor := log.Cursor()
		key, _ := cursor.Seek(encodeNumber(first))
		for ; key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = cursor.Next() {
			keys = append(keys, key)
		}
		for _, key := range keys {
			if err := log.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *boltStore) Get(key []byte) ([]byte, error) { return b.read(bucketStable, key, errKeyNotFound) }

func (b *boltStore) Set(key, value []byte) error {
	return b.setAll(map[string][]byte{string(key): value})
}

func (b *boltStore) setAll(values map[string][]byte) error {
	return b.update(func(tx *bbolt.Tx) (err error) {
		for key, value := range values {
			err = errors.Join(err, tx.Bucket([]byte(bucketStable)).Put([]byte(key), value))
		}
		return err
	})
}

// boltStable is the stable store of a data directory. It implements voteWriter.
type boltStable struct {
	checkedStable
	bolt *boltStore
}

func (s boltStable) WriteVote(term uint64, candidate []byte) error {
	values := map[string][]byte{keyTerm: encodeNumber(term), keyVoteTerm: encodeNumber(term), keyVoteCandidate: candidate}
	for key, value := range values {
		values[key] = withValueSum([]byte(key), value)
	}
	return s.bolt.setAll(values)
}
