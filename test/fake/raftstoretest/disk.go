package raftstoretest

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft" //nolint:depguard // a disk is made of raft's own stores in memory

	"github.com/witnessd/witnessd/raftstore"
)

// Disk is in-memory storage that survives restarts of a node. It can be slow, hang and fail.
type Disk struct {
	data      *raft.InmemStore
	snapshots *raft.InmemSnapshotStore
	syncTime  atomic.Int64 // a time.Duration

	mu      sync.Mutex
	hanging chan struct{} // closed by Resume
	reads   error
	writes  error
}

// NewDisk returns an empty disk. Call it inside the synctest bubble.
func NewDisk() *Disk {
	return &Disk{data: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore()}
}

// Stores returns the disk for raftstore.Options. It is called for each Open.
func (d *Disk) Stores() *raftstore.Stores {
	return &raftstore.Stores{
		Log:       diskLog{d},
		Stable:    diskStable{d},
		Snapshots: d.snapshots,
		Close:     func() error { return nil },
	}
}

// SetSyncTime makes each write of the log, the term or the vote take two syncs of this duration, as in a data
// directory.
func (d *Disk) SetSyncTime(syncTime time.Duration) { d.syncTime.Store(int64(syncTime)) }

// Hang makes every call wait until Resume.
func (d *Disk) Hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hanging == nil {
		d.hanging = make(chan struct{})
	}
}

// Resume ends Hang.
func (d *Disk) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hanging != nil {
		close(d.hanging)
		d.hanging = nil
	}
}

// FailWrites makes every write fail with err, until it is called with nil.
func (d *Disk) FailWrites(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes = err
}

// FailReads makes every read fail with err, until it is called with nil.
func (d *Disk) FailReads(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads = err
}

// Entries returns the first and the last index in the log, for white-box tests.
func (d *Disk) Entries() (first, last uint64) {
	first, _ = d.data.FirstIndex()
	last, _ = d.data.LastIndex()
	return first, last
}

func (d *Disk) waitIfHanging() (reads, writes error) {
	d.mu.Lock()
	hanging := d.hanging
	d.mu.Unlock()
	if hanging != nil {
		<-hanging
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reads, d.writes
}

func (d *Disk) read(f func() error) error {
	if err, _ := d.waitIfHanging(); err != nil {
		return err
	}
	return f()
}

func (d *Disk) write(f func() error) error {
	time.Sleep(2 * time.Duration(d.syncTime.Load()))
	if _, err := d.waitIfHanging(); err != nil {
		return err
	}
	return f()
}

type diskLog struct{ d *Disk }

func (l diskLog) FirstIndex() (i uint64, err error) {
	err = l.d.read(func() error { i, err = l.d.data.FirstIndex(); return err })
	return i, err
}

func (l diskLog) LastIndex() (i uint64, err error) {
	err = l.d.read(func() error { i, err = l.d.data.LastIndex(); return err })
	return i, err
}

func (l diskLog) GetLog(index uint64, entry *raft.Log) error {
	return l.d.read(func() error { return l.d.data.GetLog(index, entry) })
}

func (l diskLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l diskLog) StoreLogs(entries []*raft.Log) error {
	return l.d.write(func() error { return l.d.data.StoreLogs(entries) })
}

func (l diskLog) DeleteRange(first, last uint64) error {
	return l.d.write(func() error { return l.d.data.DeleteRange(first, last) })
}

type diskStable struct{ d *Disk }

func (s diskStable) Set(key, value []byte) error {
	return s.d.write(func() error { return s.d.data.Set(key, value) })
}

func (s diskStable) SetUint64(key []byte, value uint64) error {
	return s.d.write(func() error { return s.d.data.SetUint64(key, value) })
}

// WriteVote writes the term and the vote at once, as a data directory does.
func (s diskStable) WriteVote(term uint64, candidate []byte) error {
	return s.d.write(func() error {
		return errors.Join(s.d.data.SetUint64([]byte("CurrentTerm"), term),
			s.d.data.Set([]byte("LastVoteCand"), candidate), s.d.data.SetUint64([]byte("LastVoteTerm"), term))
	})
}

func (s diskStable) Get(key []byte) (value []byte, err error) {
	err = s.d.read(func() error { value, err = s.d.data.Get(key); return err })
	return value, err
}

func (s diskStable) GetUint64(key []byte) (value uint64, err error) {
	err = s.d.read(func() error { value, err = s.d.data.GetUint64(key); return err })
	return value, err
}
