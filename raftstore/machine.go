package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// A Machine is the replicated state machine. It must be deterministic. On an unknown entry it must panic and so
// terminate the process, because a node that skipped the entry would diverge permanently.
//
// The methods use only standard types, so that an implementation need not import this package.
type Machine interface {
	// Apply is called for each entry, in log order, on one goroutine. On the proposing node, Propose returns its
	// result.
	Apply(index, term uint64, data []byte) any

	// Snapshot is called between two calls of Apply and blocks them, so it must only capture the current state.
	// The returned function writes that state out, concurrently with Apply.
	Snapshot() (func(io.Writer) error, error)

	// Restore replaces the state with a snapshot. No other call runs concurrently.
	Restore(io.Reader) error
}

// fsm adapts a Machine to raft, which calls it on a single goroutine.
type fsm struct {
	machine        Machine
	applied        atomic.Uint64 // the index of the last entry in the machine's state
	appliedChanged broadcast     // signals a change of applied
	members        *broadcast    // signals a membership change
	restoreErr     error         // the last error from restoring a snapshot
}

func (f *fsm) Apply(entry *raft.Log) any {
	result := f.machine.Apply(entry.Index, entry.Term, entry.Data)
	f.applied.Store(entry.Index)
	f.appliedChanged.wakeAll()
	return result
}

// StoreConfiguration is called when a membership change is committed. Implementing it also makes raft count the
// entry as applied. Otherwise no snapshot could be taken between a membership change and the machine's next entry.
func (f *fsm) StoreConfiguration(uint64, raft.Configuration) { f.members.wakeAll() }

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	write, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return snapshot{applied: f.applied.Load(), write: write}, nil
}

func (f *fsm) Restore(from io.ReadCloser) error {
	applied, err := restoreMachine(f.machine, from)
	if err != nil {
		f.restoreErr = err
		return err
	}
	f.applied.Store(applied)
	f.appliedChanged.wakeAll()
	return nil
}

// A snapshot starts with this header line and the index of its last entry. That may be lower than raft's index,
// which also counts raft's own entries.
const snapshotHeader = "witnessd-snapshot 1\n"

type snapshot struct {
	applied uint64
	write   func(io.Writer) error
}

// Persist runs in parallel with Apply, on raft's goroutine for snapshots. Raft cancels the sink if it fails.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.writeTo(sink); err != nil {
		return err
	}
	return sink.Close()
}

func (s snapshot) Release() {}

func (s snapshot) writeTo(w io.Writer) error {
	head := binary.BigEndian.AppendUint64([]byte(snapshotHeader), s.applied)
	if _, err := w.Write(head); err != nil {
		return err
	}
	return s.write(w)
}

func restoreMachine(m Machine, from io.Reader) (applied uint64, err error) {
	head := make([]byte, len(snapshotHeader)+8)
	if _, err := io.ReadFull(from, head); err != nil {
		return 0, fmt.Errorf("read the snapshot header: %w", err)
	}
	if string(head[:len(snapshotHeader)]) != snapshotHeader {
		return 0, errors.New("this snapshot was not written by this program, or by a newer one")
	}
	if err := m.Restore(from); err != nil {
		return 0, fmt.Errorf("restore a snapshot: %w", err)
	}
	return binary.BigEndian.Uint64(head[len(snapshotHeader):]), nil
}

// WaitApplied waits until the machine's state on this node includes the entry at index, which must be one
// that ReadIndex returned, here or on another node.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	for {
		moved := s.fsm.appliedChanged.nextSignal()
		if s.fsm.applied.Load() >= index {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.closing:
			return ErrClosed
		}
	}
}
